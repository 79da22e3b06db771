"""A YAML file in any common form gives the same result as a clean one, or an error with its line and cause."""

import subprocess
from pathlib import Path

import pytest
from harness.launcher import launching
from harness.servers import environment

CLEAN = """\
name: forms
configurations:
  small: {engine: backend, options: [page-size=4096]}
  large: {engine: backend, options: [page-size=16384]}
  table: {engine: hash}
tests: [get, miss]
loads:
  - {threads: [1, 2]}
repetitions: 2
"""
SMALL = "small: {engine: backend, options: [page-size=4096]}"


def merged(large: str, table: str = "{engine: hash}") -> str:
    """`CLEAN` with an anchor on the first configuration, and other text for the two that follow."""
    text = CLEAN.replace("small: ", "small: &small ").replace("{engine: hash}", table)
    return text.replace("{engine: backend, options: [page-size=16384]}", large)


def nested_aliases(first: str, levels: int) -> str:
    """Each line repeats the previous one ten times."""
    return f"a0: &a0 {first}\n" + "".join(f"a{i + 1}: &a{i + 1} [{', '.join([f'*a{i}'] * 10)}]\n" for i in range(levels))


EQUIVALENT: dict[str, str | bytes] = {
    "CRLF": CLEAN.replace("\n", "\r\n"),
    "UTF-8 BOM": "\ufeff" + CLEAN,
    "BOM, CRLF and marker": "\ufeff---\r\n" + CLEAN.replace("\n", "\r\n"),
    "UTF-16LE": ("\ufeff" + CLEAN).encode("utf-16-le"),
    "UTF-16BE": ("\ufeff" + CLEAN).encode("utf-16-be"),
    "comments": "# größer\n\n" + CLEAN.replace("\n", "  # comment: *x\n"),
    "document markers": "%YAML 1.1\n---\n" + CLEAN + "...\n",
    "empty documents": "---\n# header\n---\n" + CLEAN + "---\n# footer\n",
    "no final newline": CLEAN.rstrip("\n"),
    "tabs as separators": CLEAN.replace(": ", ":\t").replace("\n", "\t\n"),
    "scalar alias": CLEAN.replace("[1, 2]", "[1, &two 2]").replace("repetitions: 2", "repetitions: *two"),
    "redefined anchor": CLEAN.replace("[1, 2]", "&n [&n 1, &n 2]").replace("repetitions: 2", "repetitions: *n"),
    "alias as key": CLEAN.replace("small: {engine", "small: {&key engine").replace("table: {engine", "table: {*key "),
    "merge": merged("{<<: *small, options: [page-size=16384]}"),
    "own key before merge": merged("{options: [page-size=16384], <<: *small}"),
    "earlier source wins": merged("{<<: [{options: [page-size=16384]}, *small]}"),
    "merge of a merge": merged("&large {<<: *small, options: [page-size=16384]}", "{<<: *large, engine: hash, options: ~}"),
    "merge keeps its position": CLEAN.replace(SMALL, "<<: {" + SMALL + "}"),
}

INVALID: dict[str, tuple[str | bytes, int, str]] = {
    "tab indentation": (CLEAN.replace("  small", "\tsmall"), 3, "tab"),
    "tab after a plain value": ("name: a\n\ttests: get\n", 2, "tab"),
    "UTF-16 without BOM": (CLEAN.encode("utf-16-le"), 1, "UTF-8"),
    "Latin-1": ((CLEAN + "# größer\n").encode("latin-1"), 10, "UTF-8"),
    "control character in UTF-16": ((CLEAN + "# \u010a\x01\n").encode("utf-16"), 10, "control characters"),
    "unclosed list": (CLEAN.replace("miss]", "miss"), 7, "starts in line 6"),
    "undefined alias": (merged("*smal"), 4, "*smal has no anchor"),
    "recursive alias": (merged("&large {options: [*large]}"), 4, "*large is recursive"),
    "recursive merge": (merged("&large {<<: *large}"), 4, "*large is recursive"),
    "merge of a scalar": (merged("{<<: small}"), 4, "expected a mapping"),
    "two merge keys": (merged("{<<: *small, <<: *small}"), 4, "duplicate merge key"),
    "quoted merge key": (merged('{engine: backend, "<<": *small}'), 4, "<<"),
    "too many nodes": (nested_aliases("[]", 30), 6, "100000 nodes"),
    "too many bytes": (nested_aliases("x" * 10_000, 3), 4, "4 MiB"),
    "too deep through aliases": ("a: &a " + "[" * 10 + "]" * 10 + "\nb: " + "[" * 10 + "*a" + "]" * 10, 2, "too deeply"),
}


def write(directory: Path, text: str | bytes) -> Path:
    path = directory / "file.yaml"
    path.write_bytes(text.encode() if isinstance(text, str) else text)
    return path


def dry_run(tools: Path, directory: Path, text: str | bytes) -> tuple[int, str, str]:
    command = [tools / "needletail-bench", "matrix", write(directory, text), "--dry-run"]
    result = subprocess.run(command, capture_output=True, text=True, cwd=directory, timeout=60)
    return result.returncode, result.stdout, result.stderr


@pytest.mark.parametrize("form", EQUIVALENT)
def test_equivalent_matrix(tools: Path, tmp_path: Path, form: str) -> None:
    clean = dry_run(tools, tmp_path, CLEAN)
    assert clean[0] == 0, clean
    assert dry_run(tools, tmp_path, EQUIVALENT[form]) == clean


@pytest.mark.parametrize("second", ["repetitions: 5\n", "@\n"])
def test_second_document_is_ignored_with_a_warning(tools: Path, tmp_path: Path, second: str) -> None:
    status, plan, error = dry_run(tools, tmp_path, CLEAN + "---\n" + second)
    assert (status, plan) == dry_run(tools, tmp_path, CLEAN)[:2]
    assert "line 10: a second YAML document has no effect" in error


@pytest.mark.parametrize("fault", INVALID)
def test_invalid_matrix(tools: Path, tmp_path: Path, fault: str) -> None:
    text, line, cause = INVALID[fault]
    status, _, error = dry_run(tools, tmp_path, text)
    assert status > 0
    assert f"line {line}: " in error and cause in error, error


def test_server_resolves_aliases_and_merge_keys(programs: Path, tmp_path: Path) -> None:
    with launching(programs, tmp_path) as launcher:
        node = launcher.node().start(yaml="max-learners: &limit 3\n<<: [{max-txn-ops: *limit}, {max-txn-ops: 1}]\n").ready()
        puts = [{"request_put": {"key": bytes([i])}} for i in range(4)]
        assert node.request("/v3/kv/txn", {"success": puts[:3]}) == 200
        assert node.request("/v3/kv/txn", {"success": puts}) == 400


@pytest.mark.parametrize("fault", ["recursive alias", "too many nodes", "tab indentation"])
def test_invalid_server_file(programs: Path, tmp_path: Path, fault: str) -> None:
    text, line, cause = INVALID[fault]
    command = [programs / "needletail", "--config-file", write(tmp_path, text)]
    result = subprocess.run(command, capture_output=True, text=True, cwd=tmp_path, env=environment(), timeout=60)
    assert result.returncode > 0
    assert f"line {line}: " in result.stderr and cause in result.stderr, result.stderr
