"""Checks the certificate and secret files that settings name, before a node relies on them."""

from pyraft_fast._config.passwords import check_password
from pyraft_fast._config.settings import Settings
from pyraft_fast._security.certificates import Contexts, NodeContexts
from pyraft_fast._security.secrets import check_secret


def check_files(settings: Settings) -> list[str]:
    """Return the warnings for a node that starts. Raises ConfigError for unusable files."""
    warnings = []
    if settings.password is not None:
        warnings += check_password(settings.password, settings.password_file)
    if settings.has_secret:
        warnings += check_secret(settings.cluster_secret, settings.cluster_secret_file)
    if settings.tls_cluster:
        NodeContexts(settings).check()
    elif settings.tls_port:
        Contexts(settings).check()
    return warnings


def check_change(wanted: Settings) -> None:
    """Raise ConfigError unless a running node can switch to these TLS settings."""
    wanted.check_security()
    if wanted.tls_port:
        Contexts(wanted).check()
