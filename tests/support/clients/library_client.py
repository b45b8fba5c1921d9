"""A program that uses etcd through one Python client library, with the library's default settings.

The arguments are the library's name and JSON with `port`, and optionally `tls` (a directory), `user` and `password`.
Each input line is a command, which the program answers with `ok` or `error DESCRIPTION`:

- `watch REVISION` watches `KEY`. The program then prints `event VALUE` for each event, and `ended` if the watch fails.
- `grant` creates a lease, and `renew` renews it.
- `put` writes `KEY`.

`library_client.js` does the same with Node's etcd3. The libraries are imported late, because they need different
versions of protobuf.
"""

import asyncio
import json
import os
import sys
import threading
from collections.abc import Coroutine
from typing import Any

KEY = "/app/key"
LEASE_SECONDS = 3600


def report(line: str) -> None:
    os.write(sys.stdout.fileno(), f"{line}\n".encode())  # One write keeps the lines of two threads apart.


def tls_files(tls: str) -> dict[str, str]:
    return {"ca_cert": f"{tls}/ca.crt", "cert_cert": f"{tls}/tls.crt", "cert_key": f"{tls}/tls.key"}


class Etcd3gw:
    def __init__(self, port: int, tls: str) -> None:
        import etcd3gw

        self._client = etcd3gw.client(host="127.0.0.1", port=port, protocol="https", **tls_files(tls))

    def watch(self, revision: str) -> None:
        events, _ = self._client.watch(KEY, start_revision=int(revision))

        def follow() -> None:
            try:
                for event in events:
                    report(f"event {event['kv']['value'].decode()}")
            finally:
                report("ended")

        threading.Thread(target=follow, daemon=True).start()

    def grant(self) -> None:
        self._lease = self._client.lease(LEASE_SECONDS)

    def renew(self) -> None:
        assert self._lease.refresh() == LEASE_SECONDS


class PythonEtcd3:
    def __init__(self, port: int, tls: str, **login: str) -> None:
        import etcd3

        self._client = etcd3.client(host="127.0.0.1", port=port, **tls_files(tls), **login)

    def watch(self, revision: str) -> None:
        def receive(response: Any) -> None:
            if isinstance(response, Exception):
                report("ended")
                return
            for event in response.events:
                report(f"event {event.value.decode()}")

        self._client.add_watch_callback(KEY, receive, start_revision=int(revision))

    def grant(self) -> None:
        self._lease = self._client.lease(LEASE_SECONDS)

    def renew(self) -> None:
        assert [response.TTL for response in self._lease.refresh()] == [LEASE_SECONDS]

    def put(self) -> None:
        self._client.put(KEY, "written")


class Aetcd:
    """aetcd does not support TLS."""

    def __init__(self, port: int) -> None:
        import aetcd

        async def create() -> Any:
            return aetcd.Client(host="127.0.0.1", port=port)

        self._loop = asyncio.new_event_loop()
        threading.Thread(target=self._loop.run_forever, daemon=True).start()
        self._client = self._run(create())

    def _run(self, coroutine: Coroutine[Any, Any, Any]) -> Any:
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result()

    def watch(self, revision: str) -> None:
        events = self._run(self._client.watch(KEY.encode(), start_revision=int(revision)))

        async def follow() -> None:
            try:
                async for event in events:
                    report(f"event {event.kv.value.decode()}")
            finally:
                report("ended")

        self._follower = asyncio.run_coroutine_threadsafe(follow(), self._loop)

    def grant(self) -> None:
        self._lease = self._run(self._client.lease(LEASE_SECONDS))

    def renew(self) -> None:
        assert self._run(self._lease.refresh()).TTL == LEASE_SECONDS


def main() -> None:
    library, settings = sys.argv[1:]
    client = {"etcd3gw": Etcd3gw, "python-etcd3": PythonEtcd3, "aetcd": Aetcd}[library](**json.loads(settings))
    for line in sys.stdin:
        command, *arguments = line.split()
        try:
            getattr(client, command)(*arguments)
        except Exception as error:  # noqa: BLE001 - each library has its own errors
            report(f"error {' '.join(repr(error).split())}")
        else:
            report("ok")


if __name__ == "__main__":
    main()
