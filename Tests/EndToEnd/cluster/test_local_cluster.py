"""`needletail cluster`."""

import pytest
from harness.node import run


@pytest.mark.parametrize(("flag", "value"), [("--members", "0"), ("--port", "x")])
def test_invalid_number_names_its_flag(programs, tmp_path, flag, value):
    done = run(programs / "needletail", "cluster", flag, value, cwd=tmp_path)
    assert done.returncode == 2 and done.stderr.startswith(f"needletail cluster: {flag} takes a number from "), done.stderr
