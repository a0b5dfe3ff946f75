"""A load test of jobs, workers, locks, keys and files. All of their names start with `locust`."""
import os
import random
import uuid

from locust import HttpUser, between, task

from gateway import HEADERS, URLS

FILE_CONTENT = os.urandom(64 * 1024)


class GatewayUser(HttpUser):
    wait_time = between(0.05, 0.2)

    def __init__(self, environment):
        self.host = environment.host or random.choice(URLS)
        super().__init__(environment)
        self.client.headers.update(HEADERS)
        self.id = uuid.uuid4().hex

    def call(self, method, route, name="", expect=None, **options):
        """Returns the response, or None after a failure. The statistics have one row per route."""
        path = "/v1" + route.format(name=name)
        with self.client.request(method, path, name=route, catch_response=True, timeout=60, **options) as response:
            if response.status_code != 200:
                return None
            if expect is not None and response.content != expect:
                response.failure("the response differs from what was written")
            return response

    @task(4)
    def add_job(self):
        headers = {"Idempotency-Key": uuid.uuid4().hex}
        self.call("POST", "/queues/locust/jobs", json={"body": {"user": self.id}}, headers=headers)

    @task(2)
    def work_jobs(self):
        if taken := self.call("POST", "/queues/locust/consume", json={"n": 5, "wait_ms": 100}):
            for job in taken.json()["jobs"]:
                self.call("POST", "/queues/locust/ack", json={"receipt": job["receipt"]})

    @task(2)
    def increment_under_lock(self):
        name = f"locust-{random.randrange(20)}"
        if grant := self.call("POST", "/locks/{name}/acquire", name, json={"ttl_ms": 10_000, "wait_ms": 30_000}):
            lease, fence = {"lease": grant.json()["lease"]}, {"Concord-Fence": grant.json()["fence"]}
            self.call("POST", "/keys/{name}/increment", name, json={"expire_ms": 60_000}, headers=fence)
            self.call("POST", "/locks/{name}/renew", name, json=lease)
            self.call("POST", "/locks/{name}/release", name, json=lease)

    @task(4)
    def write_and_read_key(self):
        value = random.randrange(1_000_000)
        if self.call("PUT", "/keys/locust/{name}", self.id, params={"expire_ms": 60_000}, json=value):
            self.call("GET", "/keys/locust/{name}", self.id, expect=str(value).encode())

    @task(1)
    def upload_and_download_file(self):
        if self.call("PUT", "/files/locust/{name}", self.id, data=FILE_CONTENT):
            self.call("GET", "/files/locust/{name}", self.id, expect=FILE_CONTENT)
            self.call("DELETE", "/files/locust/{name}", self.id)
