"""Output for people: loggers, progress lines, hidden secrets and the reports to `dev`."""
