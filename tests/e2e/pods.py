"""Simulates the pods of a StatefulSet without Kubernetes.

Each pod has its own network namespace, and gets a new address whenever it is recreated. A small
name server resolves their names, as the one in Kubernetes does. Needs only root and `ip`.
"""

import os
import random
import re
import shutil
import socket
import struct
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any, Final

from tests.e2e.cluster import ROOT, Node
from tests.e2e.namespaces import ip

DOMAIN: Final = "cluster.local"
FOUND, NO_SUCH_NAME = 0x8580, 0x8583  # the flags of DNS responses
RECORD_TYPES: Final = {socket.AF_INET: 1, socket.AF_INET6: 28}  # A and AAAA


class Names:
    """A name server for one address family, whose answers must not be cached."""

    def __init__(self, host: str, family: socket.AddressFamily) -> None:
        self.known: dict[str, list[str]] = {}
        self._socket = socket.socket(family, socket.SOCK_DGRAM)
        self._socket.bind((host, 53))
        self._thread = threading.Thread(target=self._run, name="names", daemon=True)
        self._thread.start()

    def _run(self) -> None:
        while True:
            question, caller = self._socket.recvfrom(512)
            if not question:
                return
            self._socket.sendto(self._answer(question), caller)

    def _answer(self, question: bytes) -> bytes:
        labels, at = [], 12
        while question[at]:
            labels.append(question[at + 1 : at + 1 + question[at]].decode())
            at += 1 + question[at]
        (kind,) = struct.unpack(">H", question[at + 1 : at + 3])
        hosts = self.known.get(".".join(labels).lower())
        family = self._socket.family
        found = hosts if hosts and kind == RECORD_TYPES[family] else []
        result = NO_SUCH_NAME if hosts is None else FOUND
        head = question[:2] + struct.pack(">HHHHH", result, 1, len(found), 0, 0)
        packed = [socket.inet_pton(family, host) for host in found]
        records = b"".join(struct.pack(">HHHIH", 0xC00C, kind, 1, 0, len(at)) + at for at in packed)
        return head + question[12 : at + 5] + records

    def close(self) -> None:
        with socket.socket(self._socket.family, socket.SOCK_DGRAM) as last:
            last.sendto(b"", self._socket.getsockname())
        self._thread.join(10)
        self._socket.close()


class Pod(Node):
    """A node that runs the StatefulSet's command."""

    def command(self) -> list[str]:
        return [*self.launcher, sys.executable, *self.program, "--dir", str(self.folder)]


class Pods:
    """The pods of one StatefulSet in the namespace `default`, with addresses of one family."""

    def __init__(
        self, stateful_set: dict[str, Any], folder: Path, family: socket.AddressFamily
    ) -> None:
        self._spec = stateful_set["spec"]
        self._name = stateful_set["metadata"]["name"]
        self._folder = folder
        tag = f"{random.SystemRandom().randrange(16**4):04x}"
        self._is_ipv6 = family == socket.AF_INET6
        form = "fd00:{}:{}::" if self._is_ipv6 else "10.{}.{}."
        self._net = form.format(random.SystemRandom().randrange(1, 250), os.getpid() % 250)
        self._bridge = f"pp{tag}"
        self.pods: dict[int, Pod] = {}
        ip("link", "add", self._bridge, "type", "bridge")
        ip("addr", "add", *self._in_subnet(f"{self._net}254"), "dev", self._bridge)
        ip("link", "set", self._bridge, "up")
        self.names = Names(f"{self._net}254", family)

    def _in_subnet(self, host: str) -> list[str]:
        """Words for `ip addr add`. Without `nodad`, an IPv6 address is not usable at once."""
        return [f"{host}/64", "nodad"] if self._is_ipv6 else [f"{host}/24"]

    def start(self, ordinal: int, host_number: int) -> Pod:
        """Create pod `ordinal` at the given address, with the volume that it had before."""
        name, host = f"{self._name}-{ordinal}", f"{self._net}{host_number}"
        self._make_namespace(name, host)
        pod = Pod(name, self._folder / name, port=5010)
        pod.host = pod.bind = host
        pod.launcher = ["ip", "netns", "exec", f"{self._bridge}-{name}"]
        self.pods[ordinal] = pod
        self._publish()
        secrets = self._folder / "secrets"
        secrets.mkdir(exist_ok=True)
        (secrets / "password").write_text("word\n")
        (secrets / "cluster-secret").write_text("0123456789abcdef" * 3 + "\n")
        with pod.output.open("ab") as out:
            pod.process = subprocess.Popen(
                [*pod.command(), *self._args(name, str(secrets))],
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=out,
                cwd=self._folder,
                env={**os.environ, "PYTHONPATH": str(ROOT)},
            )
        return pod

    def _args(self, name: str, secrets: str) -> list[str]:
        """The container's arguments."""
        (container,) = self._spec["template"]["spec"]["containers"]
        values = {"POD_NAME": name, "NAMESPACE": "default"}
        assert {one["name"] for one in container["env"]} == values.keys()
        args = [re.sub(r"\$\((\w+)\)", lambda m: values[m[1]], arg) for arg in container["args"]]
        return [arg.replace("/secrets", secrets) for arg in args]

    def end(self, ordinal: int) -> None:
        """Remove a pod whose process has exited, but keep its volume."""
        pod = self.pods.pop(ordinal)
        pod.cleanup()
        namespace = pod.launcher[-1]
        # The kernel removes a namespace's links later, and the next pod may need the name at once.
        ip("link", "del", self._link_name(pod.host))
        ip("netns", "del", namespace)
        shutil.rmtree(f"/etc/netns/{namespace}")
        self._publish()

    def close(self) -> None:
        for ordinal in list(self.pods):
            self.end(ordinal)
        self.names.close()
        ip("link", "del", self._bridge)

    def _publish(self) -> None:
        """Update the DNS records of the headless service."""
        service = f"{self._spec['serviceName']}.default.svc.{DOMAIN}"
        self.names.known = {f"{pod.nid}.{service}": [pod.host] for pod in self.pods.values()}
        if self.pods:
            self.names.known[service] = [pod.host for pod in self.pods.values()]

    def _link_name(self, host: str) -> str:
        return f"{self._bridge}-{host.removeprefix(self._net)}"

    def _make_namespace(self, name: str, host: str) -> None:
        namespace, outer = f"{self._bridge}-{name}", self._link_name(host)
        ip("netns", "add", namespace)
        ip("link", "add", outer, "type", "veth", "peer", "name", "eth0", "netns", namespace)
        ip("-n", namespace, "addr", "add", *self._in_subnet(host), "dev", "eth0")
        ip("link", "set", outer, "master", self._bridge, "up")
        ip("-n", namespace, "link", "set", "eth0", "up")
        ip("-n", namespace, "link", "set", "lo", "up")
        settings = Path("/etc/netns") / namespace  # `ip netns exec` mounts these files over /etc
        settings.mkdir(parents=True)
        search = f"default.svc.{DOMAIN} svc.{DOMAIN} {DOMAIN}"
        (settings / "resolv.conf").write_text(
            f"nameserver {self._net}254\nsearch {search}\noptions ndots:5 timeout:1\n"
        )
