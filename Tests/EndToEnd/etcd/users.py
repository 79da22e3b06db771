"""Random programs of several users whose rights change between requests, and what runs them.

They have three more operations: ("as", user) says whose the following calls are, ("login", user, password) gets that user a new
token, and ("may watch", request) compares whether a watch is made. What etcd 3.4.23 and 3.5.1 forget to check, is not sent
(differences.py); advisories.py has it."""

from typing import Any

from etcd.executor import Difference, Executor
from etcd.generator import Generator

Operation = tuple[Any, ...]
Request = dict[str, Any]

USERS = ["anna", "bert", "carl", "dora", "emil"]
ROLES = ["one", "two", "three", "four"]
NOBODY, STRANGER = "nobody", "stranger"
KEYS = [b"a", b"ab", b"b", b"b\0", b"c", b"d/", b"d/1", b"d/2", b"d0", b"e", b"\xff"]


def auth(method: str, **request: object) -> Operation:
    return ("call", f"Auth.{method}", request)


class UserGenerator(Generator):
    def __init__(self, seed: str) -> None:
        super().__init__(seed, "mixed")
        self.profile, self.keys = "users", KEYS
        self.granted: list[Request] = []
        # One range for each role and first key: see differences.py.
        self.spans: dict[tuple[str, bytes], Request] = {}

    def program(self, count: int) -> list[Operation]:
        out = self.setup()
        for _ in range(count):
            if self.chance(0.08):
                out += self.change()
                continue
            user = self.random.choices([*USERS, "root", NOBODY, STRANGER], [6] * len(USERS) + [4, 1, 1])[0]
            out += [("as", user), self.request(user)]
        return [*out, ("as", "root"), ("call", "KV.Range", {"key": b"\0", "range_end": b"\0"})]

    def setup(self) -> list[Operation]:
        out = [auth("RoleAdd", name=role) for role in ["root", *ROLES]]
        out += [auth("UserAdd", name=user, password=user) for user in ["root", *USERS]]
        out += [auth("UserGrantRole", user=user, role=role) for user in USERS for role in self.random.sample(ROLES, 2)]
        out += [self.grant(role) for role in ROLES * 3]
        out += [auth("UserGrantRole", user="root", role="root"), auth("AuthEnable")]
        return out + [("login", user, user) for user in ["root", *USERS]]

    def key(self) -> bytes:
        return self.random.choice(self.keys)

    def end(self, key: bytes) -> bytes:
        return self.random.choice([b"\0", key + b"\0", *(other for other in self.keys if other > key)])

    # Changes of rights

    def grant(self, role: str) -> Operation:
        span = self.span({}, single=0.25)
        span = self.spans.setdefault((role, span["key"]), span)
        self.granted.append({"role": role} | span)
        return auth("RoleGrantPermission", name=role, perm=span | {"permType": self.random.choice([0, 1, 2, 2])})

    def change(self) -> list[Operation]:
        user, role = self.random.choice(USERS), self.random.choice(ROLES)
        old = self.random.choice(self.granted[-20:])
        # The old token is tried before there is a new one.
        again = [("as", user), self.range(), ("login", user, user)]
        changes = [
            (8, [self.grant(role)] if self.chance(0.5) else [auth("RoleRevokePermission", **old)]),
            (4, [auth("UserGrantRole", user=user, role=role)]),
            (2, [auth("UserRevokeRole", name=user, role=role)]),
            (0.5, [auth("RoleDelete", role=role), auth("RoleAdd", name=role)]),
            (0.5, [auth("UserChangePassword", name=user, password=user), *again]),
            (0.5, [auth("UserDelete", name=user), auth("UserAdd", name=user, password=user), *again]),
        ]
        weights, steps = zip(*changes)
        return [("as", "root" if self.chance(0.9) else user), *self.random.choices(steps, weights)[0]]

    # Requests

    def request(self, user: str) -> Operation:
        if user == "root" and self.chance(0.3):
            return ("call", "Lease.LeaseGrant", {"ID": self.lease_id(), "TTL": 5000})
        makers = [self.range, self.range, self.put, self.put, self.delete, self.flat_txn, self.may_watch, self.look]
        if user not in (NOBODY, STRANGER) and self.chance(0.02):
            return ("call", "Lease.LeaseRevoke", {"ID": self.lease_id()})
        return self.random.choice(makers)()

    def put_request(self) -> Request:
        lease = self.lease_id() if self.chance(0.3) else 0
        return {"key": self.key(), "value": self.value(), "prev_kv": self.chance(0.3), "lease": lease}

    def flat_txn(self) -> Operation:
        def branch() -> list[Request]:
            put = {"request_put": {"key": self.key(), "value": self.value()}}
            write = self.random.choice([put, {"request_delete_range": self.delete_request()}])
            return [one for one in (write, {"request_range": self.span({})}) if self.chance(0.4)]

        return ("call", "KV.Txn", {"compare": [self.compare()], "success": branch(), "failure": branch()})

    def may_watch(self) -> Operation:
        span = self.span({})
        if span.get("range_end") == b"\0":
            del span["range_end"]
        return ("may watch", {"create_request": span})

    def look(self) -> Operation:
        user, role = self.random.choice(USERS), self.random.choice(ROLES)
        return self.random.choice([auth("UserGet", name=user), auth("RoleGet", role=role), auth("UserList"), auth("RoleList")])


class UserExecutor(Executor):
    """One request at a time, so that both stores judge it by the same rights."""

    def run(self, program: list[Operation]) -> None:
        self.tokens: dict[str, list[str]] = {}
        for self.index, operation in enumerate(program):
            if operation[0] == "as":
                self.become(operation[1])
            elif operation[0] == "login":
                self.log_in(operation)
            elif operation[0] == "may watch":
                self.may_watch(operation)
            else:
                self.exchange([(self.index, operation)])

    def become(self, user: str) -> None:
        self.headers = [[("token", token)] if token else [] for token in self.tokens.get(user, ["", ""])]

    def log_in(self, operation: Operation) -> None:
        _, user, password = operation
        answers = [end.call(*self.prepare(auth("Authenticate", name=user, password=password))) for end in self.ends]
        self.agree(operation, [answer[:2] for answer in answers])
        self.tokens[user] = [self.schema.decode("AuthenticateResponse", answer[2]).get("token", "") for answer in answers]
        # Not before: etcd refuses tokens while authentication is off, and a program that is minimised would end up there.
        if answers[0][0] == 0:
            self.tokens[STRANGER] = ["wrong.1"] * 2

    def may_watch(self, operation: Operation) -> None:
        found = []
        for end, headers in zip(self.ends, self.headers):
            stream = end.start(*self.prepare(("call", "Watch.Watch", operation[1])), end=False, headers=headers)
            answer = self.schema.decode("WatchResponse", end.wait_message(stream, 60) or b"")
            end.reset(stream)
            found.append({name: answer.get(name) for name in ("created", "canceled")})
        self.watches.watches += 1
        self.agree(operation, found)

    def agree(self, operation: Operation, both: list[Any]) -> None:
        self.requests += 1
        if both[0] != both[1]:
            raise Difference(self.index, operation, *both)
