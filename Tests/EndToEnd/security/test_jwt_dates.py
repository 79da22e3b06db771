"""The dates in JSON Web Tokens of an external issuer."""

import contextlib
import json
import time

import pytest
from harness.clock import HOUR, Clock
from harness.launcher import Launcher
from harness.users import WRONG_TOKEN, Caller, enable_users
from security.tokens import Signer


@pytest.fixture(scope="module")
def signer(module_launcher: Launcher) -> Signer:
    return Signer(str(module_launcher.directory), "HS256")


def start(launcher: Launcher, signer: Signer) -> Caller:
    node = launcher.node().start("--bcrypt-cost=4", f"--auth-token=jwt,sign-method=HS256,priv-key={signer.key},ttl=24h")
    return enable_users(node.ready().port)[0]


@pytest.fixture(scope="module")
def root(module_launcher: Launcher, signer: Signer) -> Caller:
    return start(module_launcher, signer)


def token(root: Caller, signer: Signer, **claims: float) -> str:
    """A token for alice at the current revision of the users."""
    return signer.token(revision=int(root.do("auth/status")["authRevision"]), **claims)


@pytest.mark.parametrize(("claim", "offset", "error"), [
    ("exp", 600.5, None), ("exp", 600.0, None), ("exp", -600.5, WRONG_TOKEN), ("nbf", -600.25, None),
    ("nbf", 600.25, WRONG_TOKEN), ("iat", -600.125, None)])
def test_fractional_date(root: Caller, signer: Signer, claim: str, offset: float, error: str | None) -> None:
    """RFC 7519, section 2, allows a fraction."""
    alice = Caller(root.port, token(root, signer, **{claim: int(time.time()) + offset}))
    assert alice.error("kv/range", key=b"m") == error


def test_guard_watch_outlives_its_token(clocked_launcher: Launcher, clock: Clock, signer: Signer) -> None:
    root = start(clocked_launcher, signer)
    alice = Caller(root.port, token(root, signer, exp=int(time.time()) + HOUR))
    with contextlib.closing(alice.send("watch", {"create_request": {"key": b"m"}})) as connection:
        messages = (json.loads(line) for line in connection.getresponse())
        created = next(messages)["result"]
        assert created["created"] and not created.get("canceled")
        clock.advance(HOUR + 1)
        assert alice.error("kv/range", key=b"m") == WRONG_TOKEN
        root.do("kv/put", key=b"m")
        assert "events" in next(messages)["result"]
