"""The part of the S3 API that the agent uses, on the working directory. Run it with the port as its argument.

Continuous backup needs an object store or a ReadWriteMany volume, and kind has neither. This file runs in the
operator's image, so that the demo pulls no other. It checks the access key ID, but no signature.
"""

import os
import secrets
import shutil
import socket
import sys
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from email.utils import formatdate
from html import escape
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, unquote

#: Has the parts of multipart uploads, and files that are still being written.
UPLOADS = Path(".uploads")


class Handler(BaseHTTPRequestHandler):
    """One request. `file` is BUCKET/KEY."""

    def handle_request(self) -> None:
        path, _, query = self.path.partition("?")
        self.file = Path(unquote(path).lstrip("/"))
        self.query = dict(parse_qsl(query, keep_blank_values=True))
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        has_key = f"Credential={os.environ['AWS_ACCESS_KEY_ID']}/" in self.headers.get("Authorization", "")
        if not has_key or ".." in self.file.parts:
            self.respond(HTTPStatus.FORBIDDEN)
            return
        read = self.list_objects if "list-type" in self.query else self.get_object
        methods = {"HEAD": read, "GET": read, "PUT": self.put, "POST": self.post, "DELETE": self.delete}
        try:
            methods[self.command]()
        except FileNotFoundError:
            self.respond(HTTPStatus.NOT_FOUND, b"<Error><Code>NoSuchKey</Code></Error>")
        except FileExistsError:
            self.respond(HTTPStatus.PRECONDITION_FAILED)

    do_HEAD = do_GET = do_PUT = do_POST = do_DELETE = handle_request  # noqa: N815 - the names of http.server

    @property
    def upload(self) -> Path:
        return UPLOADS / str(int(self.query["uploadId"]))

    def respond(self, status: HTTPStatus, body: bytes = b"", headers: Mapping[str, str] | None = None) -> None:
        self.send_response(status)
        for name, value in {"Content-Length": str(len(body)), "ETag": '"0"', **(headers or {})}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def respond_with_xml(self, content: str) -> None:
        self.respond(HTTPStatus.OK, f"<Result>{content}</Result>".encode())

    def get_object(self) -> None:
        data = self.file.read_bytes()
        headers = {"Last-Modified": formatdate(self.file.stat().st_mtime, usegmt=True)}
        if "Range" not in self.headers:
            self.respond(HTTPStatus.OK, data, headers)
            return
        first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
        headers["Content-Range"] = f"bytes {first}-{last}/{len(data)}"
        self.respond(HTTPStatus.PARTIAL_CONTENT, data[first : last + 1], headers)

    def list_objects(self) -> None:
        """The prefix must be a directory."""
        folder = self.file / self.query.get("prefix", "").replace("..", "").lstrip("/")
        entries = []
        for path in sorted(folder.glob("*")):
            key = escape(str(path.relative_to(self.file)))
            if path.is_dir():
                entries.append(f"<CommonPrefixes><Prefix>{key}/</Prefix></CommonPrefixes>")
                continue
            with suppress(FileNotFoundError):
                stat = path.stat()
                modified = f"<LastModified>{datetime.fromtimestamp(stat.st_mtime, UTC).isoformat()}</LastModified>"
                entries.append(f"<Contents><Key>{key}</Key><Size>{stat.st_size}</Size>{modified}</Contents>")
        self.respond_with_xml("".join(sorted(entries)))

    def put(self) -> None:
        if "uploadId" in self.query:
            (self.upload / f"{int(self.query['partNumber']):05}").write_bytes(self.body)
        else:
            self.write_atomically(self.body)
        self.respond(HTTPStatus.OK)

    def post(self) -> None:
        """Start or complete a multipart upload."""
        if "uploads" in self.query:
            upload_id = str(secrets.randbits(64))
            (UPLOADS / upload_id).mkdir()
            self.respond_with_xml(f"<UploadId>{upload_id}</UploadId>")
            return
        self.write_atomically(b"".join(part.read_bytes() for part in sorted(self.upload.iterdir())))
        shutil.rmtree(self.upload)
        self.respond_with_xml('<ETag>"0"</ETag>')

    def delete(self) -> None:
        if "uploadId" in self.query:
            shutil.rmtree(self.upload)
        else:
            self.file.unlink(missing_ok=True)
        self.respond(HTTPStatus.NO_CONTENT)

    def write_atomically(self, data: bytes) -> None:
        if "If-None-Match" in self.headers and self.file.exists():
            raise FileExistsError
        partial = UPLOADS / secrets.token_hex(8)
        partial.write_bytes(data)
        self.file.parent.mkdir(parents=True, exist_ok=True)
        partial.replace(self.file)


class Server(ThreadingHTTPServer):
    """Listens on IPv4 or IPv6, whichever the pod has."""

    address_family = socket.AF_INET6 if ":" in os.environ.get("POD_IP", "") else socket.AF_INET
    request_queue_size = 128


if __name__ == "__main__":
    UPLOADS.mkdir(exist_ok=True)
    Server((os.environ["POD_IP"], int(sys.argv[1])), Handler).serve_forever()
