"""ParentPipe is an asyncio protocol, so it stays a Python class with compiled methods."""
