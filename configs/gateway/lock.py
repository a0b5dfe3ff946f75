"""Increments the key `counter` under a lock, with lease renewal and fencing. Run several copies concurrently."""
import logging
import signal
import sys
import threading
import time
import uuid
from urllib.parse import quote

from gateway import Gateway, Problem


class Lease:
    """Waits for an exclusive lock. A `with` block renews the lease in the background, and releases it at its end."""

    def __init__(self, gateway, name, ttl_ms=10_000):
        self._gateway = gateway
        self._path = f"/locks/{quote(name, safe='')}"
        grant = self._acquire(ttl_ms)
        self.token = grant["token"]
        self.fence = {"Concord-Fence": grant["fence"]}
        # The lease counts from the request, because the response can be delayed.
        self.expires_at = gateway.sent_at + (grant["waited_ms"] + ttl_ms) / 1000
        self._ttl_s = ttl_ms / 1000
        self._body = {"lease": grant["lease"]}
        self._ended = threading.Event()
        self._renewer = threading.Thread(target=self._keep_renewing, daemon=True)

    def is_valid(self):
        return not self._ended.is_set() and time.monotonic() < self.expires_at

    def renew(self, gateway):
        gateway.call("POST", f"{self._path}/renew", self._body, retry_s=self.expires_at - time.monotonic())
        self.expires_at = gateway.sent_at + self._ttl_s

    def __enter__(self):
        self._renewer.start()
        return self

    def __exit__(self, *_):
        self._ended.set()
        self._renewer.join()
        try:
            self._gateway.call("POST", f"{self._path}/release", self._body, retry_s=self._ttl_s)
        except Problem as problem:
            if problem.code != "LOCK_LOST":
                logging.warning("the release failed, so the lease ends by expiry: %s", problem)

    def _acquire(self, ttl_ms):
        # If a response is lost, a retry with the same key returns the same lease.
        headers = {"Idempotency-Key": str(uuid.uuid4())}
        while True:
            try:
                return self._gateway.call("POST", f"{self._path}/acquire", {"ttl_ms": ttl_ms, "wait_ms": 5000}, headers)
            except Problem as problem:
                if problem.code != "LOCK_TIMEOUT":
                    raise

    def _keep_renewing(self):
        gateway = Gateway()
        while not self._ended.wait(self._ttl_s / 5) and self.is_valid():
            try:
                self.renew(gateway)
            except Problem as problem:
                if problem.code == "LOCK_LOST":
                    self._ended.set()
                logging.warning("the renewal failed: %s", problem)


def read_counter(gateway, lease):
    """After a fenced read, the cluster rejects the writes of all earlier holders."""
    try:
        return gateway.call("GET", "/keys/counter", headers=lease.fence)
    except Problem as problem:
        if problem.code == "NOT_FOUND":
            return 0
        raise


def main():
    # SystemExit leaves the `with` block, which releases the lock.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    gateway = Gateway()
    with Lease(gateway, "counter") as lease:
        value = read_counter(gateway, lease) + 1
        for _ in range(10):
            time.sleep(0.1)  # One step of the protected work.
            if not lease.is_valid():
                sys.exit("the lock was lost, and the counter is unchanged: run the program again")
        # The process can pause after the check, so only the fence makes this write safe. A retry sets the same value.
        gateway.call("PUT", "/keys/counter", value, lease.fence)
        print(f"counter is {value}")


if __name__ == "__main__":
    main()
