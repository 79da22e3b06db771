"""What an address may cost before it has logged in: wrong tokens, wrong passwords and connections, beside another address.

usage: strangers.py [--programs .build/release]
"""

import socket
from pathlib import Path

from harness import RANGE, Client, Programs, Report, eventually, main, message
from harness.native import CREDENTIAL
from harness.users import TOO_MANY, WRONG_PASSWORD, WRONG_TOKEN, Caller, enable_users, first_message
from security.tls import ask, start_in_folder


def gets(port: int, tokens: list[str]) -> set[str]:
    """The errors of a get with each token in turn, all sent at once."""
    with Client(port) as client:
        client.socket.sendall(b"".join(
            Client.frame(CREDENTIAL, 1, message(f1=token.encode())) + Client.frame(RANGE, 2, message(f1=b"m")) for token in tokens))
        answers = [client.receive() for _ in range(2 * len(tokens))]
    return {body.decode() for method, _, _, status, body in answers if method == RANGE and status}


def wrong_tokens(report: Report, port: int) -> None:
    enable_users(port)
    other = Caller(port, address="127.0.0.2").log_in("alice")
    flood = [f"wrong-{number}" for number in range(1000)]
    report.check(eventually(lambda: gets(port, flood) == {WRONG_TOKEN, TOO_MANY}), "many wrong tokens are no longer looked at")
    report.check(other.error("kv/range", key=b"m") is None, "a new token from another address is")


def good_tokens(report: Report, port: int) -> None:
    """More than a reactor has places for, so that they push each other out."""
    tokens = [Caller(port).log_in("alice").token for _ in range(300)]
    errors = gets(port, tokens * 30)
    report.check(not errors, "good tokens are never too many", errors)


def wrong_passwords(report: Report, port: int) -> None:
    tries = [Caller(port).send("auth/authenticate", {"name": "alice", "password": "wrong"}) for _ in range(100)]
    # Without pauses the queue has room for all. The last ones are refused first, and the search ends there.
    errors = (first_message(one)["error"] for one in reversed(tries))
    report.check(TOO_MANY in errors, "an address that guesses passwords is held back")
    other = Caller(port, address="127.0.0.2")
    found = [other.error("auth/authenticate", name="alice", password=password) for password in ("wrong", "password")]
    report.check(found == [WRONG_PASSWORD, None], "the same user logs in from another address meanwhile", found)


def connections(report: Report, port: int) -> None:
    def is_served(address: str) -> bool:
        try:
            with socket.create_connection(("127.0.0.1", port), 30, (address, 0)) as connection:
                return b"200 OK" in ask(connection)
        except ConnectionError:
            return False

    held = [Client(port) for _ in range(3)]
    for client in held:
        client.health()
    report.check(not is_served("127.0.0.1") and is_served("127.0.0.2"), "connections are counted by address, over all reactors")
    held.pop().close()
    report.check(eventually(lambda: is_served("127.0.0.1")), "one that ends makes room")


def run(report: Report, programs: Programs, folder: str, *_: object) -> None:
    secret = Path(folder, "secret")
    secret.write_text("secret")
    words = [programs.server, folder, "--bcrypt-cost=4", "--reactors=1"]
    with start_in_folder(*words, f"--auth-token=jwt,sign-method=HS256,priv-key={secret}", scheme="http") as server:
        wrong_tokens(report, server.port)
    with start_in_folder(*words, scheme="http") as server:
        enable_users(server.port)
        good_tokens(report, server.port)
        wrong_passwords(report, server.port)
    with start_in_folder(programs.server, folder, "--reactors=2", "--max-connections-per-address=3", scheme="http") as server:
        connections(report, server.port)


if __name__ == "__main__":
    main("limits by address", run, in_memory=True)
