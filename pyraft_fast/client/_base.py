"""The constructor of both clients, and a way to keep several clients on the same cluster."""

import ssl
from collections.abc import Iterable

from pyraft_fast._calling.operation import SILENCE_SECONDS, TIMEOUT_SECONDS
from pyraft_fast.client._binding import ClusterBinding
from pyraft_fast.client._rules import ClusterState


class BaseClient:
    """Takes a client's options, which `Client` describes."""

    def __init__(
        self,
        members: str | Iterable[str],
        *,
        timeout: float = TIMEOUT_SECONDS,
        silence: float = SILENCE_SECONDS,
        user: str = "default",
        password: str | None = None,
        database: int = 0,
        reads: str | None = None,
        errors: Iterable[type[Exception]] = (),
        tls: ssl.SSLContext | str | None = None,
        group: int | None = None,
    ) -> None:
        self.timeout = timeout
        self.silence = silence
        self._cluster = ClusterState(
            members,
            user=user,
            password=password,
            database=database,
            reads=reads,
            errors=errors,
            tls=tls,
            group=group,
        )
        self._set_up()

    def _set_up(self) -> None:
        raise NotImplementedError


class OneCluster:
    """Keeps all clients of a command-line tool on the cluster that the first of them reaches.

    An ordinary client follows its addresses to a restored cluster. If a tool such as `import` did
    that, it would leave half of its work in each cluster, and report success.
    """

    def __init__(self) -> None:
        self._binding = ClusterBinding(is_fixed=True)

    def bind[AnyClient: BaseClient](self, client: AnyClient) -> AnyClient:
        """Tie a client to this cluster, and return it. It must not have sent anything yet."""
        client._cluster.binding = self._binding
        return client
