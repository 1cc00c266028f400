"""Without arguments, a Celery worker. With NAME COUNT, adds jobs that write NAME to `done`."""

import os
import sys
import time

from celery import Celery

URL = f"redis://127.0.0.1:{os.environ['PORT']}"
app = Celery("jobs", broker=URL, backend=URL)


@app.task(name="note")
def note(name):
    time.sleep(0.02)  # the job's work
    with open("done", "a") as done:
        print(name, file=done)


if len(sys.argv) == 1:
    app.worker_main(["worker", "--concurrency=1"])
else:
    for _ in range(int(sys.argv[2])):
        note.apply_async([sys.argv[1]]).forget()
