"""Tasks: functions that run as jobs on any worker."""
