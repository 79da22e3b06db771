"""`needletail-bench watch` with many watchers on one connection."""

from bench.benchrun import Bench

ONE_CONNECTION = "watch --reps 1 --seconds 0.05 --layouts one --connections 1"


def test_watchers_are_created_in_several_rounds(bench: Bench) -> None:
    bench.call(bench.with_options(f"{ONE_CONNECTION} --watchers 2000"))


def test_watchers_beyond_the_servers_limit_fail_instead_of_blocking(bench: Bench) -> None:
    text = bench.call(bench.with_options(f"{ONE_CONNECTION} --watchers 300000"), status=1)
    assert "a connection may have at most 131072 watches" in text
