"""Connects a tool to the node that the environment describes, as in that node's container."""

import os
import socket
import ssl
from collections.abc import Sequence
from typing import Final

from pyraft_fast._config.address import (
    ANYWHERE,
    Address,
    is_loopback,
    listed_members,
    main_host,
    own_host,
    parse_address,
    parse_ensemble,
)
from pyraft_fast._config.files.described import DescribedNode
from pyraft_fast._config.passwords import passwords_in, read_password_file, trim
from pyraft_fast._security.tls import client_context
from pyraft_fast.errors import ConfigError

LOOPBACK: Final = "127.0.0.1"


class LocalNode:
    """The address, password and certificates in a node's variables. Raises ConfigError."""

    def __init__(self) -> None:
        self._node = DescribedNode()
        values = self._values = self._node.values
        own = parse_address(values["addr"]) if "addr" in values else None
        self._host = LOOPBACK if own is None else own.host
        self._port: int | None = values.get("port", own and own.port)
        if self._port == 0:  # as in Redis, that leaves only TLS
            self._port = values.get("tls_port")

    def address(self) -> str | None:
        """The node's address, or None if the variables do not say."""
        has_no_port = not self._port or self._values.get("is_unix_only")
        if has_no_port and (path := self._node.use("unix_socket", "the socket")):
            return str(Address(os.path.abspath(path), 0))
        if self._port is None:
            return None
        self._node.use("addr", "the address")
        self._node.use("port", "the port")
        host, binds = self._host, self._values.get("bind")
        # A certificate names the advertised host. Without one, loopback is the surest way in.
        if binds and self._values.get("tls_port") != self._port:
            host = main_host(binds.split(), host)
            host = ("::1" if ":" in host else LOOPBACK) if host in ANYWHERE else host
        return str(Address(host, self._port))

    def knows(self, members: Sequence[Address]) -> bool:
        """Whether all these are the node or its members. No other server may get its password."""
        listed = listed_members(parse_ensemble(self._values.get("ensemble")))
        others = {parse_address(address) for _, address in listed}
        return all(member in others or self._is_own(member) for member in members)

    def _is_own(self, member: Address) -> bool:
        if member.is_unix:
            return member.host == os.path.abspath(self._values.get("unix_socket") or "")
        if self._port is not None and member.port not in (self._port, self._values.get("tls_port")):
            return False
        host = member.host
        return is_loopback(host) or host in (self._host, socket.gethostname()) or host == own_host()

    def password(self) -> str | None:
        """The password of the user `default`."""
        text = self._secret("password", "password_file", "the password")
        return text and passwords_in(text)[0]

    def _secret(self, name: str, file_name: str, what: str) -> str | None:
        file = self._node.use(file_name, what)
        text: str | None = read_password_file(file) if file else self._node.use(name, what)
        return text

    def tls_context(self, members: Sequence[Address]) -> ssl.SSLContext | None:
        """A context with the node's certificates, if these addresses have its TLS port."""
        values = self._values
        if any(member.port != values.get("tls_port") for member in members):
            return None
        self._node.use("tls_port", "TLS")
        cert, key, authority = (values.get(f"tls_{one}_file") for one in ("cert", "key", "ca_cert"))
        try:
            context = client_context(authority)
            if cert:  # the authority is the clients', and need not have signed for the node
                context.load_verify_locations(cert)
            if cert and values.get("tls_auth_clients") != "no":
                word = self._secret("tls_key_file_pass", "tls_key_pass_file", "the key's password")
                # Without a password, OpenSSL would prompt for one at the terminal.
                context.load_cert_chain(cert, key, trim(word or ""))
        except OSError as error:
            files = ", ".join(filter(None, (cert, key, authority)))
            raise ConfigError(f"TLS cannot be used with {files}: {error}") from None
        return context
