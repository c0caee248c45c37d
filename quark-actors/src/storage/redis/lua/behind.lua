function step.update_if_behind(...)
  if not at_front then step.update(...) end
end
