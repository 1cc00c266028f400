"""Runs a command while no other host does, as flock does on one. Needs the nodes of locks.py.

python3 with_lock.py 127.0.0.1:5010,127.0.0.1:5020 backup rsync -a data/ backup/

If this program is stopped or loses the lock, it ends the command and all of its processes. They
run in a session of their own for that, so they cannot ask for a password on the terminal.
If this program is killed or suspended, a watchdog ends them before the lock's lease runs out.
"""

import os
import signal
import subprocess
import sys
import time
from contextlib import suppress

from pyraft_fast.client import Client
from pyraft_fast.ready import Lock, LockLost

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
GRACE_SECONDS = 5

# It reads the command's process id, and then expects a heartbeat at least every three seconds.
WATCHDOG = """
import contextlib, os, select, signal, sys
if line := sys.stdin.readline():
    while select.select([0], [], [], 3)[0] and os.read(0, 4096):
        pass
    with contextlib.suppress(ProcessLookupError):
        os.killpg(int(line), signal.SIGKILL)
    sys.stdin.read()  # a suspended program may go on, and send more
"""


def signal_all(process, number):
    """Send a signal to the command's processes. Returns whether it has any left."""
    process.poll()
    with suppress(ProcessLookupError):
        os.killpg(process.pid, number)
        return True
    return False


def run(command, lock, heartbeats):
    stops = []
    for number in STOP_SIGNALS:
        if signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
            signal.signal(number, lambda number, frame: stops.append(number))

    def tell_watchdog():  # runs in the new process, so the command never starts unwatched
        heartbeats.write(b"%d\n" % os.getpid())

    process = subprocess.Popen(command, start_new_session=True, preexec_fn=tell_watchdog)
    while lock.is_held and not stops:
        heartbeats.write(b".")
        with suppress(subprocess.TimeoutExpired):
            return process.wait(0.05)

    # The command may clean up, but only for as long as nobody else can have the lock.
    signal_all(process, signal.SIGTERM)
    deadline = time.monotonic() + GRACE_SECONDS
    while lock.is_held and time.monotonic() < deadline and signal_all(process, 0):
        heartbeats.write(b".")
        time.sleep(0.05)
    signal_all(process, signal.SIGKILL)
    process.wait()
    if not stops:
        raise LockLost(f"lock {lock.name!r} was lost, so the command was ended")
    return 128 + stops[0]


def run_with_watchdog(command, lock):
    with subprocess.Popen(
        [sys.executable, "-c", WATCHDOG], stdin=subprocess.PIPE, bufsize=0, start_new_session=True
    ) as watchdog:
        status = run(command, lock, watchdog.stdin)
        watchdog.kill()
        return status


if __name__ == "__main__":
    _, nodes, name, *command = sys.argv
    try:
        with Client(nodes) as client, Lock(client, name) as lock:
            status = run_with_watchdog(command, lock)
    except LockLost as error:
        sys.exit(str(error))
    sys.exit(status)
