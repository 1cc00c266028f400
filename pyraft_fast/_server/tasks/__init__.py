"""Leader tasks and services: the parts of a program that its node starts and stops."""
