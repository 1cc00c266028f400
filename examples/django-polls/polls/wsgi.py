"""Only servers import this module, so the node starts here."""

import os

from django.core.wsgi import get_wsgi_application

from polls.state import node

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "polls.settings")
application = get_wsgi_application()
node.start()
