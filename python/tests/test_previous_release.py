"""Processes of the previous release and of this one do not share a database. `make test-mixed-python` runs these tests."""

import pytest
from releases import CURRENT, PREVIOUS, Process

pytestmark = pytest.mark.mixed
COMMIT = '[(txn := env.begin(write=True)).put(b"key", b"value"), txn.commit()]'
READ = 'env.begin().get(b"key").decode()'


def assert_rejected(process, path, message):
    before = (path / "data.ntdb").read_bytes()
    for readonly in (False, True):
        with pytest.raises(RuntimeError, match=message):
            process.open(path, readonly=readonly)
    assert (path / "data.ntdb").read_bytes() == before


@pytest.mark.parametrize("readonly", [False, True], ids=["writer", "reader"])
@pytest.mark.parametrize("is_killed", [False, True], ids=["closed", "killed"])
def test_a_database_opens_only_after_the_previous_release_has_left_it(tmp_path, readonly, is_killed):
    path = tmp_path / "db"
    with Process(PREVIOUS) as old, Process(CURRENT) as new:
        old.open(path)
        old(COMMIT)
        if readonly:
            old("env.close()")
            old.open(path, readonly=True)
        assert_rejected(new, path, "earlier release")
        assert old(READ) == "value"
        if is_killed:
            old.kill()
        else:
            old("env.close()")
        new.open(path)
        assert new(READ) == "value"
        new(COMMIT)


def test_the_previous_release_rejects_a_database_of_this_one(tmp_path):
    path = tmp_path / "db"
    with Process(PREVIOUS) as old, Process(CURRENT) as new:
        new.open(path)
        new(COMMIT)
        assert_rejected(old, path, "upgrade Needletail")
        new(COMMIT)
        new("env.close()")
        assert_rejected(old, path, "upgrade Needletail")
        new.open(path)
        assert new(READ) == "value"
