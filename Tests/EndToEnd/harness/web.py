"""HTTP requests to the servers of a test, and the values of their metrics."""

import http.client
import re
import ssl
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from urllib.parse import urlsplit

HOST = "127.0.0.1"
NO_RESPONSE = (OSError, http.client.HTTPException)
UNVERIFIED = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
UNVERIFIED.check_hostname, UNVERIFIED.verify_mode = False, ssl.CERT_NONE


@contextmanager
def exchange(
    port: int, path: str, body: str | None = None, tls: ssl.SSLContext | None = None, timeout: float = 60,
    headers: Mapping[str, str] | None = None, address: str = HOST,
) -> Iterator[http.client.HTTPResponse]:
    """One request on a new connection: a POST if it has a body, otherwise a GET."""
    with closing(http.client.HTTPSConnection(address, port, timeout=timeout, context=tls) if tls
                 else http.client.HTTPConnection(address, port, timeout=timeout)) as connection:
        connection.request("GET" if body is None else "POST", path, body, headers or {})
        yield connection.getresponse()


def page(port: int, path: str, tls: ssl.SSLContext | None = None) -> str:
    """The body of a GET that must succeed."""
    with exchange(port, path, tls=tls) as response:
        assert response.status == 200, path
        return response.read().decode()


def find_metric(text: str, pattern: str) -> float | None:
    """The value of the first series that matches."""
    found = re.search(rf"^{pattern} (\S+)$", text, re.MULTILINE)
    return float(found[1]) if found else None


def metric(url: str, series: str) -> float:
    """The value of a series that the server must report."""
    parts = urlsplit(url)
    assert parts.hostname == HOST and parts.port, url
    value = find_metric(page(parts.port, "/metrics", UNVERIFIED if parts.scheme == "https" else None), re.escape(series))
    assert value is not None, f"{url} does not report {series}"
    return value
