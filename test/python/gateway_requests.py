"""Uses every kind of request with the package `requests`, for gateway-proxies.full.test.ts.

Usage: gateway_requests.py <url> <unique name> <file size in bytes>
"""
import json
import os
import sys
from urllib.parse import quote

import requests

URL, NAME, FILE_BYTES = sys.argv[1], f"{sys.argv[2]}/a b%ü", int(sys.argv[3])
session = requests.Session()
session.trust_env = False


def call(method, route, status=200, **options):
    response = session.request(method, f"{URL}/v1{route.format(quote(NAME, safe=''))}", timeout=60, **options)
    assert response.status_code == status, f"{method} {route}: {response.status_code} {response.text[:500]}"
    return response


def use_lock():
    request = {"json": {"ttl_ms": 600_000}, "headers": {"Idempotency-Key": sys.argv[2]}}
    grant, repeat = (call("POST", "/locks/{}/acquire", **request).json() for _ in range(2))
    assert repeat["lease"] == grant["lease"]
    assert call("POST", "/locks/{}/acquire", 409, json={"wait_ms": 10}).json()["code"] == "LOCK_TIMEOUT"
    call("POST", "/keys/{}/increment", json={}, headers={"Concord-Fence": grant["fence"]})
    for action in ("renew", "renew", "release"):
        call("POST", "/locks/{}/" + action, json={"lease": grant["lease"]})
    assert call("POST", "/locks/{}/renew", 409, json={"lease": grant["lease"]}).json()["code"] == "LOCK_LOST"


def use_queue():
    added = call("POST", "/queues/{}/jobs", json={"body": "ü", "keep_completed_ms": 600_000}).json()
    (job,) = call("POST", "/queues/{}/consume", json={"wait_ms": 10_000, "visibility_ms": 600_000}).json()["jobs"]
    assert job["body"] == "ü"
    call("POST", "/queues/{}/extend", json={"receipt": job["receipt"]})
    call("POST", "/queues/{}/ack", json={"receipt": job["receipt"], "result": 7})
    assert call("GET", "/queues/{}/jobs/%d/result" % added["id"]).json() == {"result": 7}


def use_key():
    etag = call("PUT", "/keys/{}", json="first").headers["ETag"]
    call("GET", "/keys/{}", 304, headers={"If-None-Match": etag})
    with call("GET", "/watch", params={"key": NAME}, stream=True) as watch:
        # By default, nginx uses HTTP/1.0. A larger `chunk_size` could then delay an event.
        lines = watch.iter_lines(chunk_size=1, decode_unicode=True)
        assert "event: ready" in lines
        call("PUT", "/keys/{}", json="ü", headers={"If-Match": etag})
        assert "event: set" in lines
        event = json.loads(next(lines)[len("data: ") :])
        assert (event["key"], event["value"]) == (NAME, "ü"), event
    call("PUT", "/keys/{}", 412, json="late", headers={"If-Match": etag})
    call("DELETE", "/keys/{}")


def use_file():
    content = os.urandom(FILE_BYTES)
    # `requests` sends an iterator with chunked encoding.
    for data in (content, iter([content[:10], content[10:]])):
        assert call("PUT", "/files/{}", data=data).json()["size"] == FILE_BYTES
    call("PUT", "/files/{}", 412, data=content, headers={"If-None-Match": "*"})
    assert call("GET", "/files/{}").content == content
    assert call("GET", "/files/{}", 206, headers={"Range": "bytes=5-9"}).content == content[5:10]
    assert call("HEAD", "/files/{}").headers["Content-Length"] == str(FILE_BYTES)
    call("DELETE", "/files/{}")


use_lock()
use_queue()
use_key()
use_file()
