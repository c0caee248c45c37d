function step.is_before(ends) return now <= ends + 0 end
