"""Without arguments, an RQ worker. With NAME COUNT, adds jobs that write NAME to `done`."""

import os
import sys

from redis import Redis
from rq import Queue, Worker

if os.environ.get("IS_BUSY"):  # without redis-py's retries, a busy worker exits on Valkey too
    queue = Queue(connection=Redis("127.0.0.1", int(os.environ["PORT"])))
else:  # as in `rq worker --url`
    queue = Queue(connection=Redis.from_url(f"redis://127.0.0.1:{os.environ['PORT']}"))
if len(sys.argv) == 1:
    Worker([queue], connection=queue.connection).work()
else:
    job = Queue.prepare_data("os.system", [f"echo {sys.argv[1]} >> done"])
    queue.enqueue_many([job] * int(sys.argv[2]))
