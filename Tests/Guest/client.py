"""Runs in the guest, where starting needletailctl for each request would be too slow.

usage: client.py PORT SEED fill|update|stream|intact
"""

import itertools
import json
import os
import random
import sys
from base64 import b64decode, b64encode
from http.client import HTTPConnection
from typing import Any

RECORDS = 20_000
port, seed, action = sys.argv[1:]
value_bytes = 1000 if action in ("fill", "update") else 6000
connection = HTTPConnection("127.0.0.1", int(port))
shuffled = random.Random(seed + action).sample(range(RECORDS), RECORDS)


def post(route: str, request: object) -> Any:
    connection.request("POST", f"/v3/kv/{route}", json.dumps(request))
    response = connection.getresponse()
    assert response.status == 200, response.read()
    return json.load(response)


def record(number: int) -> dict[str, str]:
    key = b"%08d" % number
    return {"key": b64encode(key).decode(), "value": b64encode(key * (value_bytes // len(key))).decode()}


match action:
    case "fill":
        for start in range(0, RECORDS, 100):
            post("txn", {"success": [{"request_put": record(number)} for number in shuffled[start : start + 100]]})
    case "update":
        for number in shuffled[:200]:
            post("put", record(number))
    case "stream":
        for number in itertools.count():
            post("put", record(number))
            os.write(1, f"{port}:{number}\n".encode())
    case "intact":
        # The keys from "0" to "9".
        for found in post("range", {"key": "MA==", "range_end": "Og=="}).get("kvs", []):
            number = int(b64decode(found["key"]))
            if found["value"] == record(number)["value"]:
                print(f"{port}:{number}")
    case _:
        sys.exit(__doc__)
