"""Tasks: functions that run as jobs on any worker, and the store in which they are started."""
