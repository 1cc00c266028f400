"""Runs the nodes of `pyraft-fast dev`, and restarts them when their program is saved.

A reload stops all nodes cleanly before it starts any. Their last snapshots cover the handlers'
commands, so none needs to run again under the edited code. For nodes that were killed instead,
see `Chooser.set_comparing` and `ApplyStall.may_take_new_code`.
"""

import enum
import math
import signal
import time
from typing import Final

from pyraft_fast._output.development import ACCEPT_ADVICE, PUT_BACK_ADVICE
from pyraft_fast._tools.console.members import DevMember
from pyraft_fast._tools.console.sources import SourceWatch
from pyraft_fast._tools.console.terminal import Terminal
from pyraft_fast._tools.data.connection_flags import DEV_PORTS
from pyraft_fast.errors import StartError

SLOW_START_SECONDS: Final = 20.0  # before we suggest what may be wrong
STOP_SECONDS_MAX: Final = 8.0  # in which no snapshot grows
REFUSAL_SECONDS: Final = 1.5  # for the leader to retry a migration that failed before the save
KEYS: Final = (
    "Type a key and Enter: k kills the leader, r brings it back, a node's number toggles it, "
    "e deletes the data and starts over."
)
START_OVER: Final = "To delete the data and start over, type e and Enter."


class DevPhase(enum.Enum):
    """The state of the cluster. A save leads from each of them to STARTING."""

    STARTING = enum.auto()
    READY = enum.auto()
    REFUSED = enum.auto()  # the nodes run, but their program does not fit the data
    FAILED = enum.auto()  # the program has ended while it started


class Supervisor:
    """Runs the members until it is told to stop. Without `sources`, it never reloads."""

    def __init__(
        self,
        members: list[DevMember],
        terminal: Terminal,
        sources: SourceWatch | None,
        about_data: str,
    ) -> None:
        self._members = members
        self._terminal = terminal
        self._say = terminal.say
        self._sources = sources
        self._about_data = about_data
        self._phase = DevPhase.STARTING
        self._has_been_ready = False
        self._has_reloaded = False
        self._has_advice = False  # a node has offered a way out, which needs `dev` to keep running
        self._hint_at = math.inf
        self._refused_at = math.inf
        self._stops = 0  # how often the user has asked us to stop

    def run(self) -> None:
        """Raises StartError if a node ends during the first start."""
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:  # nohup
                signal.signal(number, self._ask_to_stop)
        signal.signal(signal.SIGTTIN, signal.SIG_IGN)  # in the background, reading fails instead
        self._say("Starting the nodes ...")
        try:
            self._start_all()
            while not (self._stops or self._terminal.is_closed):
                self._step()
            self._say("Stopping.")
            self._terminal.set_quiet(True)
            self._stop_all()
        finally:
            for member in self._members:
                member.kill()

    def _ask_to_stop(self, *_: object) -> None:
        self._stops += 1

    def _step(self) -> None:
        self._show_output()
        if self._terminal.is_debugging:
            return
        for key in self._terminal.take_keys():
            self._obey(key)
        sources = self._sources
        if sources is not None:
            if self._phase is DevPhase.FAILED:
                sources.add_neighbours()
            sources.poll()
            if sources.is_saved:
                self._reload(sources)
            if sources.changed or self._stops:
                return
        self._report_ended()
        if self._phase in (DevPhase.STARTING, DevPhase.REFUSED):
            self._check_ready()

    def _show_output(self) -> None:
        for line in self._terminal.poll():
            if ACCEPT_ADVICE in line or PUT_BACK_ADVICE in line:
                self._has_advice = True
            if self._sources is not None and self._phase is not DevPhase.READY:
                self._sources.add_named(line)

    # Starting and stopping

    def _reload(self, sources: SourceWatch) -> None:
        first, *others = sorted(sources.changed)
        more = f" and {len(others)} more" if others else ""
        self._say(f"{first.name}{more} changed. Reloading ...")
        self._restart_all()

    def _restart_all(self, *extra_flags: str) -> None:
        self._has_reloaded = True
        self._terminal.set_quiet(True)
        self._stop_all()
        if not self._stops:
            self._start_all(*extra_flags)

    def _start_all(self, *extra_flags: str) -> None:
        self._phase = DevPhase.STARTING
        self._refused_at = math.inf
        self._hint_at = time.monotonic() + SLOW_START_SECONDS
        self._terminal.set_quiet(True)
        if self._sources is not None:
            self._sources.begin()
        for member in self._members:
            member.start(*extra_flags)

    def _stop_all(self) -> None:
        """Let the nodes stop cleanly, unless they hang or the user insists."""
        for member in self._members:
            member.terminate()
        until = time.monotonic() + STOP_SECONDS_MAX
        saved_bytes = 0
        while self._stops < 2 and time.monotonic() < until:
            have_stopped = all(member.has_stopped for member in self._members)
            self._terminal.dismiss_debugger()
            self._show_output()
            if have_stopped:
                break
            saving_bytes = sum(member.saving_bytes() for member in self._members)
            if saving_bytes > saved_bytes:
                until = time.monotonic() + STOP_SECONDS_MAX
            saved_bytes = saving_bytes
        for member in self._members:
            member.kill()

    def _check_ready(self) -> None:
        running = [member for member in self._members if member.process is not None]
        refusal = running[0].refusal() if running else ""
        if refusal:
            now = time.monotonic()
            self._refused_at = min(self._refused_at, now)
            if self._phase is DevPhase.STARTING and now - self._refused_at >= REFUSAL_SECONDS:
                self._phase = DevPhase.REFUSED
                self._say(f"The program does not fit the data: {refusal}.")
                self._say(f"{self._next_try()} {START_OVER}")
        elif running and all(member.is_ready() for member in running):
            self._announce_ready()
        elif time.monotonic() > self._hint_at:
            self._hint_at = math.inf
            self._terminal.set_quiet(False)
            advice = (
                "A program must create its node with raft.make_default_node(), or with "
                'variable="NODE" in a web server.'
            )
            if self._has_been_ready:
                advice = f"See their lines above. {START_OVER}"
            self._say(f"The nodes are not ready yet. {advice}")

    def _announce_ready(self) -> None:
        self._show_output()
        self._phase = DevPhase.READY
        self._terminal.set_quiet(False)
        self._say("The cluster is ready.")
        if self._has_been_ready:
            return
        self._has_been_ready = True
        for member in self._members:
            self._say(f"  node {member.number}   {member.address}   status page {member.page}")
        ports = [member.address.rpartition(":")[2] for member in self._members]
        command = f"pyraft-fast status {','.join(ports)}".removesuffix(f" {DEV_PORTS}")
        self._say(f"Try `redis-cli -p {ports[0]}` or `{command}` in another terminal.")
        self._say(KEYS)
        if self._sources is not None:
            self._say("Saving a file of the program reloads it.")
        self._say(f"Ctrl-C stops everything. {self._about_data}\n")

    def _report_ended(self) -> None:
        for member in self._members:
            if not member.has_ended:
                continue
            status = member.kill()
            self._show_output()
            if self._phase is DevPhase.STARTING:
                self._fail_start(member, status)
            else:
                self._say(f"Node {member.number} {_how(status)}. Type r to start it again.")

    def _fail_start(self, member: DevMember, status: int) -> None:
        hint = "see the lines above" if status else "does the program call node.run()?"
        reason = f"node {member.number} {_how(status)} while starting; {hint}"
        if not (self._has_been_ready or self._has_reloaded or self._has_advice):
            raise StartError(reason)
        self._stop_all()
        self._phase = DevPhase.FAILED
        self._say(f"The program has failed: {reason}")
        self._say(f"The data are kept. {self._next_try()}")

    def _next_try(self) -> str:
        if self._sources is None:
            return "Mend the program, and start the nodes again."
        return "Waiting for the next save."

    # Keys

    def _obey(self, key: str) -> None:
        numbered = {str(member.number): member for member in self._members}
        if key in numbered:
            self._toggle(numbered[key])
        elif key == "k":
            leader = next((member for member in self._members if member.passes("/leader")), None)
            if leader is None:
                self._say("No node leads at the moment. A leader needs a majority of the nodes.")
            else:
                self._toggle(leader)
        elif key == "r" and all(member.process is None for member in self._members):
            self._say("Starting the nodes ...")
            self._start_all()
        elif key == "r":
            stopped = [member for member in self._members if member.process is None]
            for member in stopped:
                self._toggle(member)
            if not stopped:
                self._say("All nodes are running.")
        elif key == "a":  # a stalled node offers it
            self._say("Restarting the nodes to accept the new results ...")
            self._restart_all("--accept-changes")
        elif key == "e":
            self._start_over()
        elif key == "q":
            self._ask_to_stop()
        else:
            self._say(KEYS)

    def _start_over(self) -> None:
        for member in self._members:
            member.kill()
        for member in self._members:
            member.erase()
        self._start_all()
        self._say("Deleted the data, and started all nodes again.")

    def _toggle(self, member: DevMember) -> None:
        if member.process is None:
            self._say(f"Starting node {member.number}.")
            member.start()
        else:
            member.kill()
            self._say(f"Killed node {member.number}. Type r to bring it back.")


def _how(status: int) -> str:
    return f"ended with status {status}" if status >= 0 else f"was killed by signal {-status}"
