"""The serving side's part in replaying logs of old levels."""
