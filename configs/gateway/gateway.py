"""A small client of `concord gateway`, with keep-alive connections, retries and failover.

CONCORD_GATEWAY is a load balancer's URL, or the gateways' URLs separated by commas. On a cluster with users, also set
CONCORD_SECRET.
"""
import json
import logging
import os
import random
import time
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from urllib.parse import urlsplit

URLS = os.environ.get("CONCORD_GATEWAY", "http://127.0.0.1:7180").replace(",", " ").split()
SECRET = os.environ.get("CONCORD_SECRET")
HEADERS = {"Authorization": f"Bearer {SECRET}"} if SECRET else {}
SOCKET_TIMEOUT_S = 15  # Must exceed a request's `wait_ms` plus the gateway's `--timeout`.


class Problem(Exception):
    """A failed request. If `definite` is false, the request may have taken effect."""

    def __init__(self, status, code, detail, definite, **_):
        super().__init__(f"{code}: {detail}")
        self.code = code
        self.definite = definite
        self.is_transient = status in (429, 502, 503, 504, 507)


class Gateway:
    """Each thread needs its own instance."""

    def __init__(self):
        self.url = random.choice(URLS)
        self.sent_at = 0  # The monotonic time at which the last attempt began.
        self._connections = {}

    def call(self, method, path, body=None, headers=None, retry_s=60):
        """Returns the response's JSON. Retries for `retry_s` seconds, which must be 0 unless a repeat is harmless."""
        deadline = time.monotonic() + retry_s
        backoff_s, definite = 0.1, True
        while True:
            try:
                return self._send(method, path, body, headers or {})
            except Problem as problem:
                # An earlier attempt may have taken effect, even if the last one did not.
                problem.definite = definite = definite and problem.definite
                if not problem.is_transient:
                    raise
                logging.warning("%s %s/v1%s failed: %s", method, self.url, path, problem)
                self.url = URLS[(URLS.index(self.url) + 1) % len(URLS)]
                if time.monotonic() + backoff_s >= deadline:
                    raise
            time.sleep(random.uniform(backoff_s / 2, backoff_s))
            backoff_s = min(backoff_s * 2, 2)

    def _send(self, method, path, body, headers):
        if self.url not in self._connections:
            url = urlsplit(self.url)
            connect = HTTPSConnection if url.scheme == "https" else HTTPConnection
            self._connections[self.url] = connect(url.netloc, timeout=SOCKET_TIMEOUT_S)
        connection = self._connections[self.url]
        content = None if body is None else json.dumps(body)
        headers = {"Content-Type": "application/json", "Accept": "application/json", **HEADERS, **headers}
        self.sent_at = time.monotonic()
        try:
            connection.request(method, f"/v1{path}", content, headers)
            response = connection.getresponse()
            content = response.read()
        except (OSError, HTTPException) as error:
            connection.close()  # The next request reconnects.
            raise Problem(503, "UNREACHABLE", error, isinstance(error, ConnectionRefusedError)) from error
        if response.status == 200:
            return json.loads(content)
        if response.headers.get_content_type() == "application/problem+json":
            raise Problem(**json.loads(content))
        raise Problem(response.status, "PROXY_ERROR", f"{response.status} {response.reason}", False)
