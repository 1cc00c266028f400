"""The polls live in the node, so there is no database."""

import os
import secrets

DEBUG = os.environ.get("DEBUG") == "1"
ALLOWED_HOSTS = os.environ.get("ALLOWED_HOSTS", "localhost,127.0.0.1").split(",")
# The polls sign nothing. Without a key, Django refuses whatever would, such as sessions.
SECRET_KEY = os.environ.get("SECRET_KEY", secrets.token_hex(32) if DEBUG else "")
ROOT_URLCONF = "polls.urls"
WSGI_APPLICATION = "polls.wsgi.application"
MIDDLEWARE = ["polls.middleware.ErrorMiddleware"]
