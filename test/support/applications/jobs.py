"""
A Celery and an RQ application, and a Django cache client, for applications.test.ts.

    python3 jobs.py celery|rq    enqueues a job for each line of input, and prints its number
    python3 jobs.py django       increments a counter for each line of input, and prints the result

An empty line of output stands for a request that was not acknowledged.
REDIS_URL names the node, and DONE_FILE the file to which jobs append.
"""

import os
import sys

from celery import Celery

URL = os.environ["REDIS_URL"]

app = Celery("jobs", broker=URL, backend=URL)


def record(number):
    with open(os.environ["DONE_FILE"], "a") as done:
        done.write(f"{number}\n")
    return number


celery_record = app.task(record, name="record")


def celery_sender():
    assert celery_record.delay(-1).get(timeout=60) == -1
    return lambda number: celery_record.delay(number) and number


def rq_sender():
    from redis import Redis
    from rq import Queue, Retry

    queue = Queue(connection=Redis.from_url(URL))
    return lambda number: queue.enqueue("jobs.record", number, retry=Retry(max=3)) and number


def django_sender():
    from django.conf import settings
    from django.core.cache import cache

    backend = {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": URL}
    settings.configure(CACHES={"default": backend})
    cache.add("hits", 0, timeout=None)
    return lambda _: cache.incr("hits")


if __name__ == "__main__":
    send = globals()[f"{sys.argv[1]}_sender"]()
    for number, _ in enumerate(sys.stdin, 1):
        try:
            print(send(number), flush=True)
        except Exception as error:
            print(f"not acknowledged: {error}", file=sys.stderr)
            print(flush=True)
