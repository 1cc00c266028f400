"""The metrics that `backup --follow --http` serves to Prometheus.

The archiver keeps running through outages and gaps, so a live process is no proof of a usable
archive. These two gauges give operators something to alert on.
"""

import time
from typing import Final

from prometheus_client import CollectorRegistry, Gauge, start_http_server

from pyraft_fast._config.address import Address
from pyraft_fast._tools.data.archiver import Archiver
from pyraft_fast.errors import StartError

LAG: Final = "pyraft_archive_lag_seconds"
LOSS: Final = "pyraft_archive_loss_time_seconds"


def serve_metrics(archiver: Archiver, address: Address) -> None:
    """Start an HTTP server in a thread, which runs until the process ends. Raises StartError."""
    registry = CollectorRegistry()
    lag = Gauge(LAG, "Time since the archive was last current and usable.", registry=registry)
    lag.set_function(lambda: time.monotonic() - archiver.current_at)
    loss = Gauge(LOSS, "When a gap or a lost file was last found, or 0.", registry=registry)
    loss.set_function(lambda: archiver.lost_at)
    try:
        start_http_server(address.port, address.host, registry)
    except OSError as error:
        raise StartError(f"cannot listen on {address} for --http: {error.strerror}") from None
