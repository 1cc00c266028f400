"""The one place that states the version of the package."""

VERSION = "0.12.0"
