"""The errors that commands raise. They reach the routes with their class, from any server."""


class NotFound(LookupError):
    pass


class Forbidden(Exception):
    pass
