"""What the serving side needs to replay logs of old levels."""
