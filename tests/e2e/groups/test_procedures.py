"""The manual's procedures for the hosts of a cluster with groups, as written and with a slip.

After each step, a test says what `pyraft-fast status` must show, and then one host is killed. If
`status` has shown a spare voter for each group that has data, every key and the lock must survive.
Otherwise they must be back when the host is.
"""

import contextlib
import json
import shutil

import pytest
import redis

from pyraft_fast.client import Client
from tests.e2e.cluster import Node, alive, children_of, connect, eventually
from tests.e2e.groups.nodes import KEYS, ask, free_ports, tool

pytestmark = [pytest.mark.process, pytest.mark.long]

PROGRAM = """
from pyraft_fast import raft
from pyraft_fast.ready import Locks

raise SystemExit(raft.make_default_node(machines=[Locks]).run())
"""
TWO_GROUPS = "--groups", "2"
PORTS = 6  # enough for three groups


def left_out(*flags):
    """Run a test as the manual says, and once more without each of these flags."""
    ids = ["as written", *(f"without {flag}" for flag in flags)]
    return pytest.mark.parametrize("missing", ["", *flags], ids=ids)


def members(hosts):
    return "-e", ",".join(f"{host.nid}/{host.addr}" for host in hosts)


class OperatedHosts:
    """The hosts of one cluster, and its operator."""

    def __init__(self, folder):
        self.folder, self.hosts = folder, []
        (folder / "program.py").write_text(PROGRAM)

    def new_host(self, nid):
        folder = self.folder / f"host{len(self.hosts)}"
        self.hosts.append(Node(nid, folder, free_ports(PORTS), [str(self.folder / "program.py")]))
        return self.hosts[-1]

    def start_three(self, *flags):
        hosts = [self.new_host(nid) for nid in "123"]
        return [host.start(*members(hosts), *flags) for host in hosts]

    def running(self):
        return [host for host in self.hosts if host.process and host.process.poll() is None]

    def addresses(self):
        return ",".join(host.addr for host in self.running())

    def fill(self):
        with Client(self.addresses(), timeout=60) as client:
            for key in KEYS:
                client.command("SET", key, key)
            assert client.command("LOCKS.TAKE", "report", "ann", 3600)

    def restart(self, host, *flags):
        """Take one step of a rolling restart."""
        eventually(lambda: ask(host, "RAFT", "SHUTDOWN"), what=host.text)
        assert host.process.wait(60) == 0
        host.start(*flags)

    def rebalance(self, *flags):
        done = tool("rebalance", self.addresses(), *flags)
        assert done.returncode == 0, done.stderr
        return done.stderr

    def kill(self, host):
        children = children_of(host.pid)
        host.kill()
        eventually(lambda: not any(map(alive, children)))

    def expect(self, health, voters, owners=None, says=""):
        """Wait until `status` shows these voters by group, and slots in so many groups."""
        last = {}

        def matches():
            last.update(json.loads(tool("status", self.addresses(), "--json").stdout or "{}"))
            groups = last.get("groups", [])
            return (
                last.get("health") == health
                and [group["voters"] for group in groups] == voters
                and sum(bool(group["slots"]) for group in groups) == (owners or len(voters))
                and says in "\n".join(last["problems"])
            )

        eventually(matches, 90, lambda: f"{last}\n{self.tails()}", poll_seconds=0.2)
        return last

    def drill(self, health, voters, *, survives, **expected):
        """Kill the host that leads the weakest group, check the data, and start the host again."""

        def promises():
            status = self.expect(health, voters, **expected)
            groups = status["groups"]
            is_safe = all(group["spare"] for group in groups if group["slots"])
            return is_safe == survives and groups

        groups = eventually(promises, what=f"status says {survives=}")
        weakest = min(reversed(groups), key=lambda group: (group["spare"], group["voters"]))
        port = int(weakest["leader"].rpartition(":")[2])
        (victim,) = (host for host in self.running() if 0 <= port - host.port < PORTS)
        self.kill(victim)
        if survives:
            self.check_data()
            self.check_lock_at_each_port()
        victim.start()
        self.expect(health, voters, **expected)
        self.check_data()

    def check_data(self):
        with Client(self.addresses(), timeout=60) as client:
            assert [client.command("GET", key) for key in KEYS] == KEYS
            assert client.command("LOCKS.TAKE", "report", "bob", 60) is None

    def check_lock_at_each_port(self):
        """Our client asks only group 0, but other clients may ask any node."""
        for host in self.running():
            for port in range(host.port, host.port + PORTS, 2):
                with contextlib.suppress(redis.RedisError), connect(port) as client:
                    assert client.execute_command("LOCKS.TAKE", "report", "bob", 60) is None

    def tails(self):
        return "\n".join(f"--- {host.addr}\n{host.text()[-1500:]}" for host in self.hosts)


@pytest.fixture
def site(tmp_path):
    made = OperatedHosts(tmp_path)
    try:
        yield made
        assert not any("Traceback" in host.text() for host in made.hosts), made.tails()
    finally:
        for host in made.hosts:
            host.cleanup()


@pytest.fixture
def hosts(site):
    """Three hosts that each run a node of two groups."""
    made = site.start_three(*TWO_GROUPS)
    site.expect("healthy", [3, 3])
    site.fill()
    return made


@left_out("--groups")
def test_the_cluster_of_the_readme_gets_groups(site, missing):
    first = site.new_host("1").start()
    second, third = (site.new_host(nid).start("-e", first.addr) for nid in "23")
    eventually(lambda: first.info()["raft_voters"] == "1,2,3", what=site.tails)
    site.fill()

    site.restart(first, *TWO_GROUPS)
    eventually(lambda: "1 of the 3 voters" in "".join(host.text() for host in site.hosts))
    site.drill("healthy", [3, 1], owners=1, says="before it gets slots", survives=True)
    site.restart(second, *second.flags, *TWO_GROUPS)
    site.drill("healthy", [3, 2], owners=1, says="before it gets slots", survives=True)
    if missing:
        site.restart(third)
        site.drill("healthy", [3, 2], owners=1, says="before it gets slots", survives=True)
    else:
        site.restart(third, *third.flags, *TWO_GROUPS)
        site.drill("healthy", [3, 3], survives=True)


@left_out("--groups", "ALL")
def test_a_host_is_added_and_another_is_removed(site, hosts, missing):
    first, _, old = hosts
    site.new_host("4").start("-e", first.addr, *TWO_GROUPS * (missing != "--groups"))
    site.drill("healthy", [4, 3] if missing == "--groups" else [4, 4], survives=True)

    everywhere = ["ALL"] * (missing != "ALL")
    eventually(lambda: ask(first, "RAFT", "NODE", "REMOVE", old.nid, *everywhere))
    old.stop()
    if missing == "--groups":
        site.drill("degraded", [3, 2], says="group 1 has 2 voters", survives=False)
    elif missing == "ALL":
        site.drill("degraded", [3, 4], survives=False)
    else:
        site.drill("healthy", [3, 3], survives=True)


@left_out("-o")
def test_a_dead_host_is_replaced_under_its_id(site, hosts, missing):
    site.kill(hosts[2])
    new = site.new_host(hosts[2].nid)
    new.start(*members([*hosts[:2], new]), *TWO_GROUPS, *["-o"] * (not missing))
    if missing:
        eventually(lambda: "-o" in new.text(), what=new.text)
        new.stop()
        site.drill("degraded", [3, 3], survives=False)
    else:
        site.drill("healthy", [3, 3], survives=True)


@left_out("--groups")
def test_a_host_moves_with_its_files(site, hosts, missing):
    hosts[2].stop()
    new = site.new_host(hosts[2].nid)
    hosts[2].folder.replace(new.folder)
    new.start(*members([*hosts[:2], new]), *TWO_GROUPS * (not missing))
    site.drill("degraded" if missing else "healthy", [3, 3], survives=not missing)


@left_out("-e")
def test_a_host_starts_again_without_its_files(site, hosts, missing):
    site.kill(host := hosts[2])
    shutil.rmtree(host.folder)
    if missing:
        host.start(*TWO_GROUPS)
        site.drill("degraded", [3, 3], says=f"{host.addr} belongs to another", survives=False)
        asked_first = tool("status", f"{host.addr},{hosts[0].addr}")
        assert asked_first.stdout.startswith("degraded"), asked_first.stdout
    else:
        host.start()
        site.drill("healthy", [3, 3], survives=True)


@left_out("--groups")
def test_a_group_is_added_on_the_same_hosts(site, hosts, missing):
    for host in hosts[:2]:
        site.restart(host, *members(hosts), "--groups", "3")
    # The first start of a group needs all listed nodes, so group 2 does not exist yet.
    site.drill("healthy", [3, 3], survives=True)
    if missing:
        site.restart(hosts[2], *members(hosts))
        site.drill("degraded", [3, 3], survives=False)
    else:
        site.restart(hosts[2], *members(hosts), "--groups", "3")
        site.drill("healthy", [3, 3, 3], owners=2, survives=True)
        site.rebalance()
        site.drill("healthy", [3, 3, 3], survives=True)


@left_out("--remove")
def test_a_group_is_removed_from_the_same_hosts(site, hosts, missing):
    site.rebalance(*["--remove", 1] * (not missing))
    site.drill("healthy", [3, 3] if missing else [3], survives=True)
    site.restart(hosts[0], *members(hosts))
    if missing:
        site.drill("degraded", [3, 3], survives=False)
        with pytest.raises(redis.ResponseError, match="--remove 1"):
            eventually(lambda: ask(hosts[0], "CLUSTER", "UNGROUP"))
    else:
        for host in hosts[1:]:
            site.drill("healthy", [3], survives=True)
            site.restart(host, *members(hosts))
        site.drill("healthy", [3], survives=True)


def start_group_0(site):
    hosts = site.start_three("--group", "0")
    site.expect("healthy", [3])
    site.fill()
    return "--group", "1", "--group-seeds", ",".join(host.addr for host in hosts)


@left_out("-e")
def test_a_group_with_its_own_hosts_is_added_and_removed(site, missing):
    flags = start_group_0(site)
    added = [site.new_host("1").start(*flags)] if missing else site.start_three(*flags)
    voters = [3, len(added)]
    site.drill("healthy", voters, owners=1, survives=True)

    assert ("less safe" in site.rebalance()) == bool(missing)
    site.drill("degraded" if missing else "healthy", voters, survives=not missing)

    site.rebalance("--remove", 1)
    for host in added:
        host.stop()
    site.drill("healthy", [3], survives=True)


@left_out("--group")
def test_a_host_of_a_group_with_its_own_hosts_is_replaced(site, missing):
    flags = start_group_0(site)
    first, _, old = site.start_three(*flags)
    site.expect("healthy", [3, 3], owners=1)
    site.rebalance()

    new = site.new_host("4").start("-e", first.addr, *flags * (not missing))
    site.drill("healthy", [3, 4], survives=True)
    eventually(lambda: ask(first, "DEL_NODE", old.nid))
    old.stop()
    site.drill("healthy", [3, 3], survives=True)

    eventually(lambda: new.role() == "leader" or not ask(first, "RAFT", "TRANSFER", new.nid))
    site.check_lock_at_each_port()
