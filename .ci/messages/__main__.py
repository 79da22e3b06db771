"""Writes what follows from proto/: Sources/RPC/Messages/Generated. It needs protoc, Debian's protobuf-compiler."""

import argparse
import base64
import gzip
import re
import shutil
import sys
import textwrap
from pathlib import Path

import json_table
import protos
import rpcs
import structs

ROOT = Path(__file__).resolve().parents[2]
PROTO = ROOT / "proto"
OUTPUT = ROOT / "Sources" / "RPC" / "Messages" / "Generated"
HEAD = "// Written by `make generate` from proto/: a change belongs there.\n\n"

JSON_TABLE = '''\
extension MessageTable {{
  static let text = """
{text}

    """
}}
'''

DESCRIPTORS = '''\
/// The FileDescriptorSet of gRPC's reflection service, compressed with gzip and encoded in base64.
package enum ServiceDescriptors {{
  package static var packed: StaticString {{
    """
{text}
    """
  }}
}}
'''


def packed(described: bytes, before: str) -> str:
    """Another gzip writes other bytes for the same: as long as they say the same, they stay."""
    text = "".join(re.findall(r"^    ([A-Za-z0-9+/=]+)$", before, re.MULTILINE))
    if not text or gzip.decompress(base64.b64decode(text)) != described:
        text = base64.b64encode(gzip.compress(described, mtime=0)).decode()
    return textwrap.fill(text, 116, initial_indent="    ", subsequent_indent="    ")


def generated() -> dict[str, str]:
    """Files by their names."""
    described = protos.read(PROTO)
    types = structs.Types(PROTO / "swift.toml", described)
    calls = rpcs.Table(PROTO / "rpcs.toml", described)
    files = {f"{file}.swift": types.swift(file) for file in types.files}
    files["RPC.swift"] = calls.swift()
    files["MessageTable+Services.swift"] = JSON_TABLE.format(text=json_table.text(described, calls.gateway_messages()))
    descriptors = "ServiceDescriptors.swift"
    before = OUTPUT / descriptors
    text = packed(protos.describe(PROTO, with_comments=False), before.read_text() if before.exists() else "")
    files[descriptors] = DESCRIPTORS.format(text=text)
    return {name: HEAD + text for name, text in files.items()}


def main() -> None:
    parser = argparse.ArgumentParser(prog="messages", description=__doc__)
    parser.add_argument(
        "--check", action="store_true", help="write nothing, and fail if a file is not as it would be written"
    )
    options = parser.parse_args()
    if options.check and not shutil.which("protoc"):
        print("messages: skipped: there is no protoc", file=sys.stderr)
        return
    files = generated()
    there = {path.name: path.read_text() for path in OUTPUT.glob("*.swift")}
    stale = sorted(name for name in files.keys() | there.keys() if files.get(name) != there.get(name))
    if options.check:
        sys.exit(f"messages: run `make generate`: {', '.join(stale)}" if stale else 0)
    OUTPUT.mkdir(exist_ok=True)
    for name in stale:
        if name in files:
            (OUTPUT / name).write_text(files[name])
        else:
            (OUTPUT / name).unlink()


if __name__ == "__main__":
    main()
