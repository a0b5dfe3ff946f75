"""One process of gateway-python.full.test.ts. Uses the modules in configs/gateway, and logs events as JSON lines.

Usage: gateway_load.py <name>

Contends for the lock `counter` with short leases, and for the lock `long`. Works the queues `load` and `long`.

Commands on stdin:
  add <count>  add that many short jobs
  finish       stop holding the lock `long` and the long jobs
The process exits at the end of stdin.
"""
import json
import os
import queue
import random
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from gateway import URLS, Gateway, Problem
from lock import Lease, read_counter

NAME = sys.argv[1]
BATCH_SIZE = 25
TTL_MS = 5000
VISIBILITY_MS = 8000

batches = queue.SimpleQueue()
finishing, stopping = threading.Event(), threading.Event()
output_lock = threading.Lock()


def log(kind, **fields):
    with output_lock:
        print(json.dumps({"kind": kind, **fields}), flush=True)


class RandomGateway(Gateway):
    """Without a proxy, sends each request to a random gateway."""

    def call(self, *arguments, **options):
        self.url = random.choice(URLS)
        return super().call(*arguments, **options)


class LoggedLease(Lease):
    def __init__(self, gateway, name):
        super().__init__(gateway, name, TTL_MS)
        self.name, self.start = name, time.monotonic()

    def renew(self, gateway):
        try:
            super().renew(gateway)
            log("renewed")
        except Problem as problem:
            if problem.code == "LOCK_LOST":
                log("lost", name=self.name, isEarly=time.monotonic() < self.expires_at)
            raise

    def __exit__(self, *_):
        log("lease", name=self.name, token=self.token, start=self.start, end=min(time.monotonic(), self.expires_at))
        super().__exit__()


# Concurrent acks share disk writes, which makes the test cheaper.
executor, ack_gateways = ThreadPoolExecutor(BATCH_SIZE), [RandomGateway() for _ in range(BATCH_SIZE)]


def increment_counter(gateway):
    with LoggedLease(gateway, "counter") as lease:
        value = None
        try:
            lease.renew(gateway)
            value = read_counter(gateway, lease) + 1
            gateway.call("PUT", "/keys/counter", value, lease.fence, retry_s=0)
            log("incremented", value=value)
        except Problem as problem:
            if problem.code not in ("FENCED", "LOCK_LOST") and not problem.is_transient:
                raise
            # nginx repeats a PUT whose connection breaks, so even a definite error can follow a write.
            log("refused" if value is None or (problem.definite and len(URLS) > 1) else "indefinite")
        time.sleep(0.02)


def hold_long_lease(gateway):
    with LoggedLease(gateway, "long") as lease:
        while lease.is_valid() and not finishing.wait(0.1):
            pass
    if finishing.is_set():
        stopping.wait()


def add_jobs(gateway, key):
    bodies = [f"{key}-{index}" for index in range(BATCH_SIZE)]
    request = {"jobs": [{"body": body} for body in bodies]}
    # A kill rarely loses exactly the response to an add, so repeat each add.
    for _ in range(2):
        added = gateway.call("POST", "/queues/load/jobs/bulk", request, {"Idempotency-Key": key})["jobs"]
        log("added", jobs=[f"{job['id']} {body}" for job, body in zip(added, bodies)])


def work_short_job(gateway, job):
    log("worked", job=f"{job['id']} {job['body']}")
    try:
        gateway.call("POST", "/queues/load/ack", {"receipt": job["receipt"]})
    except Problem as problem:
        if problem.code != "STALE_RECEIPT":
            raise


def work_short_jobs(gateway):
    if not batches.empty():
        add_jobs(gateway, batches.get())
    request = {"n": BATCH_SIZE, "wait_ms": 100, "visibility_ms": VISIBILITY_MS}
    jobs = gateway.call("POST", "/queues/load/consume", request)["jobs"]
    list(executor.map(work_short_job, ack_gateways, jobs))
    if not jobs and batches.empty():
        time.sleep(0.5)


def work_long_job(job, expires_at):
    gateway, name, receipt = RandomGateway(), f"job {job['id']}", {"receipt": job["receipt"]}
    start = time.monotonic()
    log("longStart")
    try:
        while not finishing.wait(1):
            gateway.call("POST", "/queues/long/extend", receipt)
            expires_at = gateway.sent_at + VISIBILITY_MS / 1000
        gateway.call("POST", "/queues/long/ack", receipt)
    except Problem as problem:
        if problem.code != "STALE_RECEIPT":
            raise
        log("lost", name=name, isEarly=time.monotonic() < expires_at)
    log("longRun", name=name, token=job["deliveries"], start=start, end=min(time.monotonic(), expires_at))


def take_long_job(gateway):
    for job in gateway.call("POST", "/queues/long/consume", {"wait_ms": 1000, "visibility_ms": VISIBILITY_MS})["jobs"]:
        threading.Thread(target=work_long_job, args=(job, gateway.sent_at + VISIBILITY_MS / 1000)).start()


def repeat(step):
    gateway = RandomGateway()
    while not stopping.is_set():
        step(gateway)


def crash(failure):
    sys.excepthook(failure.exc_type, failure.exc_value, failure.exc_traceback)
    os._exit(1)


threading.excepthook = crash
threads = [
    threading.Thread(target=repeat, args=(step,))
    for step in (increment_counter, hold_long_lease, work_short_jobs, take_long_job)
]
for thread in threads:
    thread.start()
for number, line in enumerate(sys.stdin):
    command, *arguments = line.split()
    if command == "add":
        for batch in range(int(arguments[0]) // BATCH_SIZE):
            batches.put(f"{NAME}-{number}-{batch}")
    else:
        finishing.set()
stopping.set()
finishing.set()
for thread in threads:
    thread.join()
