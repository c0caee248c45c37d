"""What programs write actors with: the base class, proxies, refusals, messages, logs and maps."""
