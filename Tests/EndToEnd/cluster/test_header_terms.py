"""A response's header has the term of the last applied entry. Patroni relies on that to detect a stale member."""

from harness.terms import assert_one_term, assert_reach_current_term, current_term, header_terms, term, write_keys
from harness.testbed import Node, Testbed, wait_for
from harness.web import exchange


def member_terms(node: Node) -> dict[str, int]:
    terms = header_terms(node) | {path: term(node.retry(path)) for path in ("maintenance/hash", "maintenance/hashkv")}
    with exchange(node.port, "/v2/keys/") as response:
        return terms | {"v2 get": int(response.headers["X-Raft-Term"])}


def test_headers_have_the_applied_term(testbed: Testbed) -> None:
    # Without pre-vote, an isolated member raises its term with each campaign, and forces an election when it returns.
    testbed.flags += ["--pre-vote=false", "--enable-v2"]
    _, follower, _ = nodes = testbed.bootstrap(3)
    written = write_keys(follower)
    testbed.isolate(follower)
    ahead = wait_for("a campaign", lambda: (found := current_term(follower)) > written and found)
    assert_one_term(member_terms(follower), at_least=written, below=ahead)

    testbed.heal()
    for node in nodes:
        wait_for(f"{node} to learn of the election", lambda node=node: current_term(node) >= ahead)
        assert_reach_current_term(node, member_terms)
