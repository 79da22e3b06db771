"""Streams and how they end: a client that says nothing more is still answered, as by Debian's etcd; and at a stop every open call of
every protocol hears that the server stops.

usage: streams.py [--server .build/release/needletail]
"""

import base64
import json
import random
import socket
import threading
import time

from harness import ANSWER, OK, RANGE, WATCH, Client, add_server, main_beside_etcd, message, optional_packages, wait_for
from harness.servers import debian_etcd
from harness.stores import start_store

with optional_packages():
    from harness import grpc
    from harness.protobuf import Schema

SCHEMA = Schema()
KEEP_ALIVE, LOCK, OBSERVE, CANCEL, END = 10, 48, 53, 15, 2
PATHS = {
    "watch": "/etcdserverpb.Watch/Watch", "keep-alive": "/etcdserverpb.Lease/LeaseKeepAlive", "put": "/etcdserverpb.KV/Put",
    "range": "/etcdserverpb.KV/Range", "grant": "/etcdserverpb.Lease/LeaseGrant", "observe": "/v3electionpb.Election/Observe",
    "campaign": "/v3electionpb.Election/Campaign", "lock": "/v3lockpb.Lock/Lock", "health": "/grpc.health.v1.Health/Watch",
    "snapshot": "/etcdserverpb.Maintenance/Snapshot", "reflection": "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
}
STOPPED = (14, "etcdserver: server stopped")


def call(connection, path, kind, **fields):
    code, text, answer = connection.call(PATHS[path], SCHEMA.encode(kind, fields))
    if code != 0:
        raise grpc.Broken(f"{path}: {code} {text}")
    return answer


# Clients that say nothing more


def half_closed(store):
    """What comes on each stream after its client has sent its last, and how it ends within a moment, if it does."""
    seen = {}
    create = SCHEMA.encode("WatchRequest", {"create_request": {"key": b"seen"}})
    with grpc.Connection(store.port) as connection:
        call(connection, "grant", "LeaseGrantRequest", ID=7, TTL=100)
        call(connection, "campaign", "CampaignRequest", name=b"e", lease=7, value=b"v")
        requests = {
            "a watch": ("watch", [create]), "two watches": ("watch", [create, create]), "no watch": ("watch", []),
            "a watch that is refused": ("watch", [SCHEMA.encode("WatchRequest", {"create_request": {"key": b"b", "range_end": b"a"}})]),
            "a keep-alive": ("keep-alive", [message(f1=7)]), "three keep-alives": ("keep-alive", [message(f1=7)] * 3),
            "no keep-alive": ("keep-alive", []), "an observer": ("observe", [message(f1=b"e")]),
        }
        streams = {}
        for name, (path, bodies) in requests.items():
            stream = streams[name] = connection.start(PATHS[path], end=False)
            for body in bodies:
                connection.send(stream, body)
            connection.half_close(stream)
        # One answer to each message, then an event at a time for each watch.
        wanted = {name: len(bodies) for name, (_, bodies) in requests.items()}
        wait_for_messages(connection, streams, wanted)
        for i in range(2):
            call(connection, "put", "PutRequest", key=b"seen", value=b"%d" % i)
            wanted["a watch"] += 1
            wanted["two watches"] += 2
            wait_for_messages(connection, streams, wanted)
        connection.wait([stream for name, stream in streams.items() if "keep-alive" in name])
        # What comes besides, an end above all.
        while connection.receive(0.5):
            pass
        for name, stream in streams.items():
            kind = {"a": "WatchResponse", "k": "LeaseKeepAliveResponse"}.get(requests[name][0][1])
            told = [describe(SCHEMA.decode(kind, one)) if kind else "an answer" for one in stream.messages]
            seen[name] = sorted(told) if name == "two watches" else told, (stream.code, stream.message) if stream.done else "open"
    return seen


def wait_for_messages(connection, streams, wanted):
    """Until each stream has brought that many messages, or is over."""
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline and any(len(one.messages) < wanted[name] and not one.done for name, one in streams.items()):
        connection.receive(0.1)


def describe(response):
    """What is the same of any two servers."""
    events = [(one["kv"]["key"], one["kv"].get("value")) for one in response.get("events", [])]
    return str((response.get("watch_id", 0), response.get("created", False), response.get("canceled", False), events,
                response.get("TTL", 0)))


def one_frame_watch(store):
    """The native protocol's watch whose first frame is its last goes on until it is cancelled."""
    with Client(store.port, timeout=60) as client, Client(store.port) as writer:
        stream = client.send(WATCH, message(f1=message(f1=b"native")), flags=END)
        frames = [following(client)]
        writer.put(b"native", b"1")
        frames.append(following(client))
        client.socket.sendall(Client.frame(CANCEL, stream))
        return [*frames, following(client)], stream


def following(client):
    """Flags, stream and status of the next frame, if one comes."""
    try:
        return (client.receive() or ())[1:4]
    except TimeoutError:
        return ()


# A stop


def http_call(port, path, body, more=b""):
    """An open connection with a call on it."""
    connection = socket.create_connection(("127.0.0.1", port), timeout=30)
    head = f"POST /v3/{path} HTTP/1.1\r\nHost: x\r\nContent-Length: {len(body) + len(more)}\r\n\r\n"
    connection.sendall(head.encode() + body)
    return connection


def rest(connection):
    answer = b""
    try:
        while more := connection.recv(1 << 18):
            answer += more
    except OSError as error:
        answer += f"[{error}]".encode()
    return answer


def text(**fields):
    return json.dumps({name: base64.b64encode(value).decode() if isinstance(value, bytes) else value
                       for name, value in fields.items()}).encode()


def stopped_http(answer, is_streaming):
    if is_streaming:
        last = b'{"error":{"grpc_code":14,"http_code":503,"message":"etcdserver: server stopped"}}\n'
        return answer.endswith(b"%x\r\n%s\r\n0\r\n\r\n" % (len(last), last))
    return answer.startswith(b"HTTP/1.1 503 ") and b"\r\nConnection: close\r\n" in answer and answer.endswith(b'"code":14}')


def stop(report, program):
    with start_store(program) as store:
        with grpc.Connection(store.port) as setup:
            for lease in (7, 8, 9, 10):
                call(setup, "grant", "LeaseGrantRequest", ID=lease, TTL=100)
            call(setup, "lock", "LockRequest", name=b"l", lease=7)
            call(setup, "campaign", "CampaignRequest", name=b"e", lease=7, value=b"v")
        watch = text(create_request={"key": "eA=="})
        web = {
            "half a body": (http_call(store.port, "kv/put", b'{"key":', b'"eA=="}'), False),
            "a watch": (http_call(store.port, "watch", watch), True),
            "a watch without a request": (http_call(store.port, "watch", b"", b" "), False),
            "an observer": (http_call(store.port, "election/observe", text(name=b"e")), True),
            "keep-alives": (http_call(store.port, "lease/keepalive", b'{"ID":7}', b" "), True),
            "a lock": (http_call(store.port, "lock/lock", text(name=b"l", lease=8)), False),
            "a campaign": (http_call(store.port, "election/campaign", text(name=b"e", lease=8, value=b"w")), False),
        }
        calls = grpc.Connection(store.port)
        streams = {
            "a watch": calls.start(PATHS["watch"], SCHEMA.encode("WatchRequest", {"create_request": {"key": b"x"}}), end=False),
            "a watch of few words": calls.start(PATHS["watch"], SCHEMA.encode("WatchRequest", {"create_request": {"key": b"x"}})),
            "keep-alives": calls.start(PATHS["keep-alive"], message(f1=7), end=False),
            "an observer": calls.start(PATHS["observe"], message(f1=b"e")),
            "a lock": calls.start(PATHS["lock"], SCHEMA.encode("LockRequest", {"name": b"l", "lease": 9})),
            "a campaign": calls.start(PATHS["campaign"], SCHEMA.encode("CampaignRequest", {"name": b"e", "lease": 9, "value": b"w"})),
            "health": calls.start(PATHS["health"], b""),
        }
        calls.flush()
        native = Client(store.port)
        frames = {
            native.send(WATCH, message(f1=message(f1=b"x"))): "a watch", native.send(KEEP_ALIVE, message(f1=7)): "keep-alives",
            native.send(OBSERVE, message(f1=b"e")): "an observer", native.send(LOCK, message(f1=b"l", f2=10), END): "a lock",
        }
        wait_until_all_wait(store.port, calls, streams)
        store.process.terminate()
        ends = {}
        while frame := native.receive():
            _, flags, stream, status, body = frame
            if flags & END:
                ends[frames[stream]] = flags, status, body.decode()
        for name in frames.values():
            report.check(ends.get(name) == (ANSWER | END, *STOPPED), f"native: {name} hears of the stop", ends.get(name))
        try:
            calls.wait(list(streams.values()))
        except grpc.Broken as broken:
            print(f"        {broken}")
        for name, stream in streams.items():
            report.check((stream.code, stream.message) == STOPPED, f"gRPC: {name} hears of it", (stream.done, stream.code, stream.message))
        for name, (connection, is_streaming) in web.items():
            answer = rest(connection)
            report.check(stopped_http(answer, is_streaming), f"HTTP: {name} hears of it", answer[-400:])
        report.check(store.process.wait(30) == 0, "the server ends well, and at once", store.log()[-1000:])


def wait_until_all_wait(port, calls, streams):
    """Those who watch have heard something, and those who wait for the lock or for leadership stand in its queue."""
    watching = {name: stream for name, stream in streams.items() if "lock" not in name and "campaign" not in name}
    wait_for_messages(calls, watching, dict.fromkeys(watching, 1))
    with Client(port) as client:
        wait_for("the waiters' keys", lambda: client.range_page(b"l/", b"l0", 0)[2] == 4 and client.range_page(b"e/", b"e0", 0)[2] == 3)
    # Half a body was sent first of all, and is seen by nobody.
    time.sleep(0.5)


def work_goes_on(report, program):
    """Puts and large ranges that a stop meets are answered, or their clients hear of it."""
    with start_store(program, ["--stop-timeout=60000"]) as store:
        value = random.Random(1).randbytes(1_000_000)
        with Client(store.port) as client:
            for i in range(24):
                client.put(b"large/%02d" % i, value)
        query = text(key=b"large/", range_end=b"large0")
        web = http_call(store.port, "kv/range", query)
        native = Client(store.port)
        native.send(RANGE, message(f1=b"large/", f2=b"large0"), END)
        calls = grpc.Connection(store.port)
        whole = calls.start(PATHS["range"], message(f1=b"large/", f2=b"large0"))
        snapshot = calls.start(PATHS["snapshot"], b"")
        calls.flush()
        image = http_call(store.port, "maintenance/snapshot", b"{}")
        outcomes, writers = [], [grpc.Connection(store.port) for _ in range(4)]
        for writer in writers:
            call(writer, "put", "PutRequest", key=b"k", value=b"v")
        # The stop must meet responses that have begun. A native connection's first bytes are only its hello.
        for one in (web, image, native.socket, calls.socket):
            wait_for("a response to begin", lambda one=one: len(one.recv(1000, socket.MSG_PEEK)) == 1000)
        puts = [threading.Thread(target=put_until_told, args=(writer, outcomes)) for writer in writers]
        for thread in puts:
            thread.start()
        time.sleep(0.5)
        store.process.terminate()
        time.sleep(0.2)
        found = []
        readers = [threading.Thread(target=lambda one=one: found.append((one is web, rest(one)))) for one in (web, image)]
        readers.append(threading.Thread(target=lambda: found.append(("native", native.receive()))))
        for thread in readers:
            thread.start()
        calls.wait([whole, snapshot])
        for thread in readers + puts:
            thread.join(90)
        answers = dict(found)
        report.check(len(answers[True]) > 32_000_000 and answers[True].endswith(b"0\r\n\r\n"), "HTTP: a large range is whole", answers[True][-200:])
        report.check(answers[False].endswith(b"0\r\n\r\n"), "HTTP: a snapshot has an end", answers[False][-200:])
        report.check(answers["native"] and answers["native"][3] == OK, "native: a large range is whole")
        report.check(whole.code == 0 and len(whole.messages[0]) > 24_000_000, "gRPC: a large range is whole", (whole.code, whole.message))
        report.check(snapshot.code == 0, "gRPC: a snapshot is whole", (snapshot.code, snapshot.message))
        report.check(len(outcomes) == 4 and not any(outcomes), "every put was answered, or never begun", outcomes)
        report.check(store.process.wait(30) == 0, "the server ends well", store.log()[-1000:])


def put_until_told(connection, outcomes):
    """Puts on one connection until the server ends it; what is wrong with that. Behind GOAWAY nothing is begun."""
    body = SCHEMA.encode("PutRequest", {"key": b"k", "value": b"v"})
    while not connection.gone:
        stream = connection.start(PATHS["put"], body)
        try:
            connection.wait([stream])
        except grpc.Broken as broken:
            return outcomes.append(None if connection.gone else str(broken))
        if stream.code != 0 and (stream.code, stream.message) != STOPPED:
            return outcomes.append((stream.code, stream.message))
    outcomes.append(None)


def run(report, options, folder, rng):
    with start_store(options.server) as store:
        ours = half_closed(store)
        frames, stream = one_frame_watch(store)
        report.check(
            frames == [(ANSWER, stream, OK), (ANSWER, stream, OK), (ANSWER | END, stream, 1)],
            "native: a watch of one frame goes on until it is cancelled", frames)
    peer = debian_etcd()
    if peer:
        with start_store(peer) as store:
            theirs = half_closed(store)
        for name, found in ours.items():
            report.check(found == theirs[name], f"gRPC: after {name} and no more: as etcd", f"{found}\n{theirs[name]}")
    else:
        report.skip("how etcd ends streams", "Debian's etcd-server is not installed: make deps-test")
    stop(report, options.server)
    work_goes_on(report, options.server)


if __name__ == "__main__":
    main_beside_etcd("how streams end", run, add_server)
