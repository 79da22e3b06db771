"""The table of calls: `RPC`, and `Method`, their numbers in frames."""

import tomllib
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path

import protos
from swift import WIDTH, call, camel, doc, filled

TEMPLATE = """\
/// The method of a request or response frame.
package enum Method: UInt16, CaseIterable, Sendable {{
{methods}
}}

/// The server's RPCs. Raw values are consecutive, because they index the metrics.
@usableFromInline
package enum RPC: UInt8, CaseIterable, Sendable {{
{cases}

  @inlinable package static var count: Int {{ {count} }}

  /// Nil for a method that is not an RPC.
  @inlinable @inline(__always)
  package init?(method: UInt16) {{
    switch method {{
{calls}
    default: return nil
    }}
  }}

  /// The number of the native method, or 0 if only gRPC serves the RPC.
  @inlinable package var methodNumber: UInt16 {{
    switch self {{
{numbers}
    default: 0
    }}
  }}

{properties}
  /// Who may make the call while authentication is enabled.
  package var access: RPCAccess {{
    switch self {{
{access}
    }}
  }}

  /// How a read replica handles the call.
  package var onReplica: ReplicaHandling {{
    switch self {{
{replica}
    }}
  }}

  static let rows: [RPCRow] = [
{rows}
  ]
}}
"""


@dataclass
class Row:
    """A row of rpcs.toml, which says what is what."""

    method: protos.Method
    case: str
    access: str
    replica: str
    frame: int | None = None
    paths: list[str] = field(default_factory=list)
    answered: str = "at once"
    chunked: bool = False
    pushes: bool = False

    @property
    def form(self) -> str:
        streams = (self.method.is_client_stream, self.method.is_server_stream)
        return {(False, False): "unary", (False, True): "serverStream", (True, True): "bidiStream"}[streams]

    @property
    def swift(self) -> str:
        """Its RPCRow."""
        method = self.method
        texts = [method.service, method.name, method.request.split(".")[-1], method.answer.split(".")[-1]]
        items = [f'"{text}"' for text in texts] + [f".{self.form}"]
        if self.paths:
            items.append("[" + ", ".join(f'"{path}"' for path in self.paths) + "]")
        return call("RPCRow", items, ",", "    ")


PROPERTIES: list[tuple[str, str, Callable[[Row], bool]]] = [
    (
        "isWrite",
        "True where the request goes through the log and its answer comes later; a transaction that only reads, and the"
        " list of alarms, are the exceptions.",
        lambda row: row.answered == "log",
    ),
    (
        "isStream",
        "True where answers are a stream, of most of them requests too: a call lasts as long as its client likes.",
        lambda row: row.form != "unary" and not row.chunked,
    ),
    (
        "hasSender",
        "True where another thread sends on the stream by itself, within a budget.",
        lambda row: row.pushes,
    ),
    (
        "isPatient",
        "True where the one answer comes when others have done something: the address that it goes to must say so.",
        lambda row: row.answered == "parked",
    ),
]


class Table:
    """All of rpcs.toml."""

    def __init__(self, path: Path, described: protos.Protos) -> None:
        services = tomllib.loads(path.read_text())
        self.frames: dict[str, int] = services.pop("frames")
        calls = {f"{service}/{name}": row for service, rows in services.items() for name, row in rows.items()}
        if odd := calls.keys() ^ described.methods.keys():
            raise ValueError(f"{path.name} and the .proto files have different calls: {', '.join(sorted(odd))}")
        self.rows = [
            Row(described.methods[name], **{"case": camel(name.split("/")[1]), **row}) for name, row in calls.items()
        ]

    def gateway_messages(self) -> list[str]:
        """Full names of the requests and answers that the JSON gateway has."""
        methods = [row.method for row in self.rows if row.paths]
        return [name for method in methods for name in (method.request, method.answer)]

    def swift(self) -> str:
        framed = {row.case: row.frame for row in self.rows if row.frame is not None}
        chosen = {name: [row.case for row in self.rows if holds(row)] for name, _, holds in PROPERTIES}
        return TEMPLATE.format(
            methods=lines("  case {} = {}", sorted((self.frames | framed).items(), key=lambda one: one[1])),
            cases=lines("  case {}", [(row.case,) for row in self.rows]),
            count=len(self.rows),
            calls=lines("    case {1}: self = .{0}", framed.items()),
            numbers=lines("    case .{}: {}", framed.items()),
            access="\n".join(
                choice([row.case for row in self.rows if row.access == access], f".{access}")
                for access in ("nobody", "user", "root", "request")
            ),
            replica="\n".join(
                choice([row.case for row in self.rows if row.replica == handling], f".{handling}")
                for handling in ("local", "forwarded", "rejected")
            ),
            properties="\n".join(flag(name, text, chosen[name]) for name, text, _ in PROPERTIES),
            rows="\n".join(row.swift for row in self.rows),
        )


def lines(template: str, rows: Iterable[tuple[str | int, ...]]) -> str:
    return "\n".join(template.format(*row) for row in rows)


def choice(cases: list[str], value: str) -> str:
    """A switch's value for some cases."""
    head = "    case "
    chosen = filled([f".{case}" for case in cases], " " * len(head)).strip().replace(" " * len(head), "      ")
    # The formatter gives the value a line of its own unless the whole case fits on one.
    space = "\n      " if "\n" in chosen or len(f"{head}{chosen}: {value}") > WIDTH else " "
    return f"{head}{chosen}:{space}{value}"


def flag(name: str, text: str, cases: list[str]) -> str:
    """A property that is true for some cases."""
    body = f"    switch self {{\n{choice(cases, 'true')}\n    default: false\n    }}"
    return f"{doc(text, '  ')}  @inlinable package var {name}: Bool {{\n{body}\n  }}\n"
