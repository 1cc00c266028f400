"""The polls live in the node, so there is no database."""

import os

DEBUG = os.environ.get("DEBUG") == "1"
ALLOWED_HOSTS = os.environ.get("ALLOWED_HOSTS", "localhost,127.0.0.1").split(",")
SECRET_KEY = os.environ.get("SECRET_KEY", "set your own before you add sessions or users")
ROOT_URLCONF = "polls.urls"
WSGI_APPLICATION = "polls.wsgi.application"
MIDDLEWARE = ["polls.middleware.ErrorMiddleware"]
