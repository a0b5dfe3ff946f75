"""One process of gateway-python.full.test.ts. Uses the modules in configs/gateway, and logs events as JSON lines.

Usage: gateway_load.py <name>

Commands on stdin:
  add <count>  add that many jobs
  hold         take a long lease, and keep renewing it
  killed       the gateway of the long lease is dead: use the lease until it expires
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
SHORT_TTL_MS = 1000
# Outlasts the killed gateway's session of 10 s, so that only the lock delay prevents an overlap.
LONG_TTL_MS = 16_000

batches = queue.SimpleQueue()
must_hold, killed, stopping = threading.Event(), threading.Event(), threading.Event()
output_lock = threading.Lock()
# Concurrent acks share disk writes, which makes the test cheaper.
executor, ack_gateways = ThreadPoolExecutor(BATCH_SIZE), [Gateway() for _ in range(BATCH_SIZE)]


def log(kind, **fields):
    with output_lock:
        print(json.dumps({"kind": kind, **fields}), flush=True)


def increment(gateway, lease):
    value = None
    try:
        value = read_counter(gateway, lease) + 1
        gateway.call("PUT", "/keys/counter", value, lease.fence, retry_s=0)
        log("incremented", value=value)
    except Problem as problem:
        if problem.code != "FENCED" and not problem.is_transient:
            raise
        log("refused" if value is None or problem.definite else "indefinite")


def use_lock(gateway):
    is_long = must_hold.is_set() and not killed.is_set()
    with Lease(gateway, "counter", LONG_TTL_MS if is_long else SHORT_TTL_MS) as lease:
        start = time.monotonic()
        if is_long:
            first_expiry = lease.expires_at
            while lease.is_valid() and lease.expires_at == first_expiry:
                time.sleep(0.05)
            log("holding", url=gateway.url)
            killed.wait()
            log("orphaned", token=lease.token, at=time.monotonic())
        increment(gateway, lease)
        if is_long:
            time.sleep(max(0, lease.expires_at - time.monotonic()))
        log("lease", token=lease.token, start=start, end=min(time.monotonic(), lease.expires_at))
    time.sleep(0.05)


def add_jobs(gateway, key):
    bodies = [f"{key}-{index}" for index in range(BATCH_SIZE)]
    request = {"jobs": [{"body": body} for body in bodies]}
    # A kill rarely loses exactly the response to an add, so repeat each add through every gateway.
    for url in sorted(URLS, key=lambda url: url == gateway.url):
        gateway.url = url
        added = gateway.call("POST", "/queues/load/jobs/bulk", request, {"Idempotency-Key": key})["jobs"]
        log("added", jobs=[f"{job['id']} {body}" for job, body in zip(added, bodies)])


def work(gateway, url, job):
    log("worked", job=f"{job['id']} {job['body']}")
    gateway.url = url
    try:
        gateway.call("POST", "/queues/load/ack", {"receipt": job["receipt"]})
    except Problem as problem:
        if problem.code != "STALE_RECEIPT":
            raise


def use_queue(gateway):
    if not batches.empty():
        add_jobs(gateway, batches.get())
    request = {"n": BATCH_SIZE, "wait_ms": 100, "visibility_ms": 15_000}
    jobs = gateway.call("POST", "/queues/load/consume", request)["jobs"]
    list(executor.map(work, ack_gateways, [gateway.url] * len(jobs), jobs))
    if not jobs and batches.empty():
        time.sleep(0.5)


def repeat(step):
    gateway, choices = Gateway(), random.Random(NAME)
    try:
        while not stopping.is_set():
            gateway.url = choices.choice(URLS)
            step(gateway)
    except Exception:
        sys.excepthook(*sys.exc_info())
        os._exit(1)


threads = [threading.Thread(target=repeat, args=(step,)) for step in (use_lock, use_queue)]
for thread in threads:
    thread.start()
for number, line in enumerate(sys.stdin):
    command, *arguments = line.split()
    if command == "add":
        for batch in range(int(arguments[0]) // BATCH_SIZE):
            batches.put(f"{NAME}-{number}-{batch}")
    else:
        {"hold": must_hold, "killed": killed}[command].set()
stopping.set()
killed.set()
for thread in threads:
    thread.join()
