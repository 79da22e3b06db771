"""The alert rules of packaging/alerts.yml, and the Prometheus configuration of docs/operate/monitoring.md."""

import json
import re
import shutil
import subprocess
import time
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from urllib.parse import urlencode

import pytest
import yaml
from harness import Process, free_port
from harness.servers import ROOT
from harness.testbed import HOST, STABLE_ELECTION_TIMEOUT, TIMEOUT, wait_for
from harness.web import NO_RESPONSE, exchange
from replica.testbed import KEY, ReplicaTestbed

RULES_FILE = Path(ROOT, "packaging/alerts.yml")
CASES_FILE = Path(__file__).parent / "alerts-test.yml"
RULES = {rule["alert"]: rule for group in yaml.safe_load(RULES_FILE.read_text())["groups"] for rule in group["rules"]}
MANUAL = Path(ROOT, "docs/operate/monitoring.md").read_text()
# A healthy server has no series of these metrics.
ONLY_IN_A_FAULT = {"etcd_debugging_server_alarms"}
# These alerts are upper bounds on time, so a busy machine can make them pending.
TIMED_ALERTS = {
    "NeedletailHeartbeatsLate", "NeedletailWALSyncsSlow", "NeedletailCheckpointsSlow", "NeedletailCommitsSlow",
    "NeedletailReadsWaitForQuorum", "NeedletailReadsWaitForApply", "NeedletailReadsWaitForDisk"}


def installed(name):
    return shutil.which(name) or pytest.skip(f"{name} is not installed")


def promtool(*arguments):
    done = subprocess.run([installed("promtool"), *arguments], capture_output=True, text=True, timeout=TIMEOUT)
    assert done.returncode == 0, done.stdout + done.stderr


def metrics_in(text):
    return set(re.findall(r"\b(?:etcd|needletail|grpc|process|os)_\w+", text))


def test_rules_are_valid():
    promtool("check", "rules", RULES_FILE)


def test_rules_fire_only_in_a_fault():
    promtool("test", "rules", CASES_FILE)


@pytest.mark.smoke
def test_every_rule_has_a_faulty_and_a_healthy_case():
    cases = {case["name"]: case for case in yaml.safe_load(CASES_FILE.read_text())["tests"]}
    assert cases.keys() == RULES.keys()
    for name, case in cases.items():
        [check] = case["promql_expr_test"]
        assert check["expr"] == "count by (alertname, alertstate, instance) (ALERTS)", name
        expected = [sample["labels"] for sample in check["exp_samples"]]
        assert f'{{alertname="{name}", alertstate="firing", instance="faulty"}}' in expected
        assert not any("healthy" in labels for labels in expected), name
        faulty, healthy = (
            {row["series"].partition("{")[0] for row in case["input_series"] if f'instance="{instance}"' in row["series"]}
            for instance in ("faulty", "healthy"))
        assert {metric for metric in faulty if metric in RULES[name]["expr"]} <= healthy, name


@pytest.mark.smoke
def test_every_rule_is_described():
    rows = re.findall(r"^\| `(Needletail\w+)`( \(critical\))? \|", MANUAL, re.M)
    assert {name: "critical" if critical else "warning" for name, critical in rows} == {
        name: rule["labels"]["severity"] for name, rule in RULES.items()}
    assert [name for name, rule in RULES.items() if rule["annotations"].keys() != {"summary", "description"}] == []


class Prometheus(Process):
    """Runs the manual's configuration, with other targets, intervals and paths."""

    def __init__(self, folder, port, members, replica):
        super().__init__(str(folder / "prometheus.log"))
        self.port, self.servers = port, [*members, replica]
        [config] = map(yaml.safe_load, re.findall(r"^```yaml\n(.*?)^```$", MANUAL, re.M | re.S))
        config["global"] |= {"scrape_interval": "1s", "evaluation_interval": "1s"}
        config["rule_files"] = [path.replace("/usr/share/needletail", str(RULES_FILE.parent)) for path in config["rule_files"]]
        for job, nodes in zip(config["scrape_configs"], [members, [replica]], strict=True):
            [static] = job["static_configs"]
            static["targets"] = [f"{HOST}:{node.port}" for node in nodes]
        (folder / "prometheus.yml").write_text(yaml.safe_dump(config))
        self.launch([installed("prometheus"), f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/prometheus",
                     f"--web.listen-address={HOST}:{port}"])

    def is_ready(self):
        assert self.alive(), self.log()
        with suppress(*NO_RESPONSE), exchange(self.port, "/-/ready") as response:
            return response.status == 200
        return False

    def get(self, path, **parameters):
        with exchange(self.port, f"/api/v1/{path}?{urlencode(parameters)}") as response:
            body = json.load(response)
        assert body["status"] == "success", body
        return body["data"]

    def query(self, expression):
        return self.get("query", query=expression)["result"]

    def rules(self):
        return [rule for group in self.get("rules")["groups"] for rule in group["rules"]]

    def wait_for_traffic(self):
        """Sends requests to all servers until each is up and has a rate of requests."""

        def has_rates():
            for server in self.servers:
                server.write(KEY)
                server.read(KEY)
            return len(self.query("up == 1 and rate(etcd_mvcc_range_total[5m]) > 0")) == len(self.servers)

        wait_for("two scrapes of every server", has_rates, pause=0.2)

    def evaluate(self):
        """The rules, once each has been evaluated again."""
        # An evaluation sees the data up to its scheduled time, so the next one can still miss the latest scrape.
        for _ in range(2):
            since = time.time()
            wait_for("an evaluation of every rule", lambda since=since: all(
                datetime.fromisoformat(rule["lastEvaluation"]).timestamp() > since for rule in self.rules()), pause=0.2)
        return self.rules()


@pytest.fixture(scope="module")
def prometheus(tools, tmp_path_factory):
    installed("prometheus")
    folder = tmp_path_factory.mktemp("alerts")
    with ReplicaTestbed(tools / "needletail", folder / "servers") as testbed:
        testbed.election_timeout = STABLE_ELECTION_TIMEOUT
        members = testbed.bootstrap(3)
        replica = testbed.replica_of(*(member.url for member in members))
        with Prometheus(folder, free_port(), members, replica) as started:
            wait_for("Prometheus to start", started.is_ready, pause=0.2)
            started.wait_for_traffic()
            yield started


@pytest.mark.parametrize("ignored", [
    pytest.param(TIMED_ALERTS, id="untimed"), pytest.param(set(), id="all", marks=[pytest.mark.soak, pytest.mark.alone])])
def test_healthy_servers_raise_no_alert(prometheus, ignored):
    # A busy machine can delay a scrape or the replica. Such an alert ends by itself, unlike a false one.
    deadline = time.monotonic() + TIMEOUT
    while True:
        rules = prometheus.evaluate()
        assert {rule["name"]: rule.get("lastError", rule["health"]) for rule in rules} == dict.fromkeys(RULES, "ok")
        problems = [rule["alerts"] for rule in rules if rule["state"] != "inactive" and rule["name"] not in ignored]
        problems += [target for target in prometheus.get("targets")["activeTargets"] if target["health"] != "up"]
        if not problems:
            return
        assert time.monotonic() < deadline, problems


def test_metrics_of_the_rules_exist(prometheus):
    named = set().union(*(metrics_in(rule["expr"] + rule["annotations"]["description"]) for rule in RULES.values()))
    assert named - set(prometheus.get("label/__name__/values")) == ONLY_IN_A_FAULT
    assert ONLY_IN_A_FAULT <= metrics_in(Path(ROOT, "docs/reference/metrics.md").read_text())
