"""Other people's libraries on nodes and on Valkey: `make test-libraries`."""
