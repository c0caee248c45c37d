"""What programs write actors with: the base class, proxies, refusals, messages, jobs, logs and maps."""
