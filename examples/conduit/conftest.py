import os
import secrets

os.environ["JWT_SECRET"] = secrets.token_hex(32)
