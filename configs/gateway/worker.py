"""Works the jobs of the queue `mail`. After SIGINT or SIGTERM, finishes the current job and exits."""
import logging
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait

from gateway import Gateway, Problem

QUEUE = "/queues/mail"
VISIBILITY_MS = 30_000


def send_mail(body):
    """Delivery is at least once, so a handler must be idempotent."""
    print(f"sending to {body['to']}", flush=True)
    time.sleep(1)
    return {"sent": body["to"]}


def work(gateway, job):
    receipt = {"receipt": job["receipt"]}
    with ThreadPoolExecutor(1) as executor:
        handler = executor.submit(send_mail, job["body"])
        while wait([handler], timeout=VISIBILITY_MS / 1000 / 3).not_done:
            gateway.call("POST", f"{QUEUE}/extend", receipt)
    # A receipt identifies one delivery, so a retry is harmless, through any gateway.
    if handler.exception() is None:
        gateway.call("POST", f"{QUEUE}/ack", {**receipt, "result": handler.result()})
    else:
        logging.warning("job %s failed: %r", job["id"], handler.exception())
        gateway.call("POST", f"{QUEUE}/nack", {**receipt, "reason": repr(handler.exception())})


def main():
    stopping = threading.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: stopping.set())
    gateway = Gateway()
    # Short waits and retries let the loop notice a signal. If a response is lost, its job is redelivered.
    request = {"wait_ms": 2000, "visibility_ms": VISIBILITY_MS}
    while not stopping.is_set():
        try:
            jobs = gateway.call("POST", f"{QUEUE}/consume", request, retry_s=5)["jobs"]
        except Problem as problem:
            if problem.is_transient:
                continue
            raise
        for job in jobs:
            try:
                work(gateway, job)
            except Problem as problem:
                logging.warning("job %s may run again: %s", job["id"], problem)


if __name__ == "__main__":
    main()
