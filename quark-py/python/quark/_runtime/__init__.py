"""What all other code builds on: errors, plain types, logging, the running request, and the connection to event loops."""
