return step.sweep(1, ARGV[1]) and 1 or 0
