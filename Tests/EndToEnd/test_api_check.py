"""`.ci/api` fails on breaking changes of the public Swift API and passes additions."""

import runpy
from pathlib import Path
from typing import Any

import pytest

ROOT = Path(__file__).resolve().parents[2]
API = runpy.run_path(str(ROOT / ".ci/api"))

JSON = dict[str, Any]
EQUATABLE = [{"kind": "conformance", "lhs": "Self", "rhs": "Equatable"}]


def symbol(kind: str, path: str, text: str, **more: Any) -> JSON:
    """A symbol as `swift symbolgraph-extract` writes it. Text between bars is an internal parameter name."""
    parts = [{"kind": "internalParam" if n % 2 else "text", "spelling": part} for n, part in enumerate(text.split("|"))]
    return {
        "kind": {"identifier": "swift." + kind},
        "identifier": {"precise": path},
        "pathComponents": path.split("/"),
        "declarationFragments": parts,
    } | more


def relation(source: str, kind: str, target: str, **more: Any) -> JSON:
    return {"source": source, "kind": kind, "target": target} | more


def conformance(name: str, **more: Any) -> JSON:
    return relation("Store", "conformsTo", "s:" + name, targetFallback="Swift." + name, **more)


def requirement(name: str) -> list[JSON]:
    return [symbol("method", f"Sink/{name}", f"func {name}"), relation(f"Sink/{name}", "requirementOf", "Sink")]


def default(name: str, **more: Any) -> list[JSON]:
    return [
        symbol("method", f"Sink/{name}", f"func {name}", identifier={"precise": "default " + name}, **more),
        relation("default " + name, "defaultImplementationOf", f"Sink/{name}"),
    ]


GET = symbol("method", "Store/get(_:)", "func get(_ |key|: String) -> Int")
NAME = symbol("property", "Store/name", "let name: String")
SIZE = symbol("property", "Store/size", "var size: Int")
FULL = symbol("enum.case", "Failure/full(_:)", "case full(Int)")
RELEASE = [
    *(symbol("struct", "Store", "struct Store"), GET, NAME, SIZE, conformance("Sendable")),
    *(symbol("enum", "Failure", "enum Failure"), FULL),
    *(symbol("protocol", "Sink", "protocol Sink"), *requirement("flush()"), *default("flush()")),
]


def api(items: list[JSON]) -> set[Any]:
    graph = {
        "symbols": [item for item in items if "identifier" in item],
        "relationships": [item for item in items if "source" in item],
    }
    return set(API["entries"]("Library", [graph]))


def edited(removed: list[JSON], added: list[JSON]) -> set[Any]:
    return api([item for item in RELEASE if item not in removed] + added)


BREAKING = {
    "removed method": ([GET], [], "is missing"),
    "changed result": ([GET], [symbol("method", "Store/get(_:)", "func get(_ |key|: String) -> Int?")], "changed to"),
    "removed setter": ([SIZE], [symbol("property", "Store/size", "let size: Int")], "changed to"),
    "constrained method": ([GET], [GET | {"swiftExtension": {"constraints": EQUATABLE}}], "changed to"),
    "removed conformance": ([conformance("Sendable")], [], "`Swift.Sendable` is missing"),
    "conditional conformance": (
        [conformance("Sendable")],
        [conformance("Sendable", swiftConstraints=EQUATABLE)],
        "`Swift.Sendable` is missing",
    ),
    "new case": ([], [symbol("enum.case", "Failure/busy", "case busy")], "exhaustive switches"),
    "changed case": ([FULL], [symbol("enum.case", "Failure/full(_:)", "case full(String)")], "changed to"),
    "new requirement": ([], requirement("close()"), "no default"),
    "constrained default": (
        [],
        requirement("close()") + default("close()", swiftExtension={"constraints": EQUATABLE}),
        "no default",
    ),
}

COMPATIBLE = {
    "nothing": ([], []),
    "new method": ([], [symbol("method", "Store/clear()", "func clear()")]),
    "new overload": ([], [symbol("method", "Store/get(_:)", "func get(_: Int)", identifier={"precise": "other"})]),
    "new conformance": ([], [conformance("Equatable")]),
    "new enumeration": ([], [symbol("enum", "Mode", "enum Mode"), symbol("enum.case", "Mode/fast", "case fast")]),
    "requirement with default": ([], requirement("close()") + default("close()")),
    "internal parameter name": ([GET], [symbol("method", "Store/get(_:)", "func get(_ |name|: String) -> Int")]),
    "computed constant": ([NAME], [symbol("property", "Store/name", "var name: String { get }")]),
    "computed variable": ([SIZE], [symbol("property", "Store/size", "var size: Int { get set }")]),
}


@pytest.mark.parametrize("change", BREAKING)
def test_breaking_change_is_reported_once(change: str) -> None:
    removed, added, message = BREAKING[change]
    (problem,) = API["compare"](api(RELEASE), edited(removed, added))
    assert message in problem


@pytest.mark.parametrize("change", COMPATIBLE)
def test_compatible_change_passes(change: str) -> None:
    assert API["compare"](api(RELEASE), edited(*COMPATIBLE[change])) == []


def test_removed_default_is_reported() -> None:
    problems = API["compare"](api(RELEASE), edited(default("flush()"), []))
    assert "Library Sink/flush(): default `func flush()` is missing" in problems


def test_exit_status_and_counts(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file, released = tmp_path / "1.0.0/api.txt", api(RELEASE)
    API["write_list"](file, released)
    assert API["check"]([file], released) == 0
    assert capsys.readouterr().out == f"{len(released)} passed, 0 failed\n"
    assert API["check"]([file], edited([GET], [])) == 1
    assert capsys.readouterr().out.endswith(f"\n{len(released) - 1} passed, 1 failed\n")
    assert API["check"]([], released) == 1


def test_released_list_is_never_overwritten(tmp_path: Path) -> None:
    file = tmp_path / "api.txt"
    API["write_list"](file, api(RELEASE))
    with pytest.raises(SystemExit):
        API["write_list"](file, set())
    assert API["read_list"](file) == api(RELEASE)


def test_reexports_are_followed() -> None:
    assert {"NeedletailClient", "NeedletailMessages", "NeedletailBytes"} <= API["with_reexports"]("NeedletailClient")
