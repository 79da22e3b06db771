"""The real records of the published figures: the Debian project's list of packages, as apt has downloaded it."""

import hashlib
import json
import subprocess
from pathlib import Path

from .results import ROOT, FigureError, Row

PACKAGES = ".build-bench/figures/packages.jsonl"


def write_packages() -> Row:
    """Writes a data file with each package's name as the key, and its stanza as the value. Returns which list it was."""
    targets = subprocess.check_output(["apt-get", "indextargets", "--format", "$(FILENAME)\t$(VERSION) ($(CODENAME)), main, $(ARCHITECTURE)",
                                       "Identifier: Packages", "Origin: Debian", "Component: main"], text=True)
    lists = dict(line.split("\t") for line in targets.splitlines())
    if not lists:
        raise FigureError("real-data: apt has no list of Debian's packages: run `apt-get update` on Debian")
    # The others have only updates.
    largest = max(lists, key=lambda path: Path(path).stat().st_size)
    text = subprocess.check_output(["/usr/lib/apt/apt-helper", "cat-file", largest])
    (ROOT / PACKAGES).parent.mkdir(parents=True, exist_ok=True)
    with (ROOT / PACKAGES).open("w", encoding="utf-8") as file:
        for stanza in text.decode().strip().split("\n\n"):
            print(json.dumps({"key": stanza.partition("\n")[0].removeprefix("Package: "), "value": stanza}, ensure_ascii=False), file=file)
    return {"name": f"Debian {lists[largest]}", "sha256": hashlib.sha256(text).hexdigest()}
