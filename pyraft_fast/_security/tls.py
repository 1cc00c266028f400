"""Creates every TLS context, so that a certificate which suits a node also suits its tools.

Python's default context is stricter than OpenSSL. It refuses an authority from a plain
`openssl req -x509`, which Redis and its clients accept.
"""

import ssl


def new_context(*, is_server: bool) -> ssl.SSLContext:
    """A context that trusts nobody yet. That of a client verifies the server and its name."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if is_server else ssl.PROTOCOL_TLS_CLIENT)
    context.options |= ssl.OP_NO_RENEGOTIATION  # it costs a node more than the peer that asks
    return context


def client_context(authority: str | None) -> ssl.SSLContext:
    """A client's context, which trusts that file, or else the system's authorities.

    The file may hold just an intermediate authority, or a node's own certificate. Raises OSError.
    """
    context = new_context(is_server=False)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if authority:
        context.load_verify_locations(authority)
    else:
        context.load_default_certs()
    return context
