from django.http import JsonResponse
from django.utils.deprecation import MiddlewareMixin

from polls.state import NoPoll, Refused
from pyraft_fast.errors import Unavailable


class ErrorMiddleware(MiddlewareMixin):
    """Answers the errors that we expect. Any other one is a bug, and stays a 500."""

    def process_exception(self, request, error):
        for kind, status in (Refused, 400), (NoPoll, 404), (Unavailable, 503):
            if isinstance(error, kind):
                return JsonResponse({"detail": error.args[0]}, status=status)
        return None
