"""The package's one exception."""


class ThalwegError(Exception):
    """The server did not start, failed, or refused an order. The message has the server's own words."""
