"""Configuration files that start etcd start Needletail."""

import pytest
from harness.certificates import CA, LOOPBACK
from harness.launcher import Launcher


@pytest.mark.parametrize(("yaml", "key"), [
    ("socket-options:\n  reuse-address: true\n  reuse-port: true\n", "socket-options"),
    ("socket-options: {reuse-port: false}\n", "socket-options"),
    ("experimental-snapshot-catch-up-entries: 5000\n", "experimental-snapshot-catch-up-entries"),
], ids=["socket-options", "flow-style", "catch-up-entries"])
def test_key_that_differs_from_its_flag(launcher: Launcher, yaml: str, key: str) -> None:
    """A warning about an unknown key would name it."""
    assert key not in launcher.node().start(yaml=yaml).ready().output()


@pytest.mark.parametrize("value", ["1", "{a: 1}", "{a: {b: [1, {c: 2}]}}"])
def test_unknown_key_warns(launcher: Launcher, value: str) -> None:
    assert "no-such-key" in launcher.node().start(yaml=f"no-such-key: {value}\n").ready().output()


@pytest.mark.parametrize("yaml", [
    'proxy: ""\ninitial-cluster-state: ""\n', 'auto-tls: ""\nsnapshot-count: ""\n', "metrics: Extensive\n",
    "experimental-compaction-batch-limit: -1\n"], ids=lambda yaml: yaml.partition(":")[0])
def test_value_that_selects_the_default(launcher: Launcher, yaml: str) -> None:
    launcher.node().start(yaml=yaml).ready()


def test_integer_in_exponent_notation(launcher: Launcher) -> None:
    assert "8589934592" in launcher.node().start(yaml="quota-backend-bytes: 8.589934592e+09\n").ready().output()


def test_alias_of_a_scalar(launcher: Launcher) -> None:
    node = launcher.node()
    del node.settings["listen-client-urls"], node.settings["advertise-client-urls"]
    node.start(yaml=f"advertise-client-urls: &url {node.url}\nlisten-client-urls: *url\n").ready()


@pytest.mark.parametrize("reference", ["*tls", "{<<: *tls, auto-tls: false}"], ids=["alias", "merge-key"])
def test_alias_of_a_mapping(launcher: Launcher, ca: CA, reference: str) -> None:
    pair = ca.issue("member", LOOPBACK)
    node = launcher.node(scheme="https", peer_scheme="https")
    node.tls = ca.client(pair)
    section = f"{{cert-file: {pair.certificate}, key-file: {pair.key}, trusted-ca-file: {ca.certificate}}}"
    node.start(yaml=f"peer-transport-security: &tls {section}\nclient-transport-security: {reference}\n").ready()
    node.tls = ca.client()
    assert node.request("/health") == 0


def nested_aliases(levels: int) -> str:
    """A short document that expands to 10 ** levels scalars."""
    return "k0: &k0 x\n" + "".join(f"k{n + 1}: &k{n + 1} [{', '.join([f'*k{n}'] * 10)}]\n" for n in range(levels))


@pytest.mark.parametrize("yaml", ["cors: *missing\n", "cors: &self [*self]\n", nested_aliases(8)],
                         ids=["undefined", "recursive", "too-large"])
def test_invalid_alias_is_rejected(launcher: Launcher, yaml: str) -> None:
    node = launcher.node().start(yaml=yaml)
    assert node.exit_status() == 1
    assert "a.yaml" in node.output()
