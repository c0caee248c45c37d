"""Jobs and what makes them workflows: their handles, steps, waits and children."""
