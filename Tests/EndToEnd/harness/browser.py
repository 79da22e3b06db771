"""A page in headless Chromium, over the DevTools protocol through a pair of pipes: no port, and no package."""

import base64
import fcntl
import json
import os
import select
import shutil
import subprocess
import tempfile
import time

from . import Failure

PROGRAMS = ("chromium", "chromium-browser", "google-chrome")
# Seconds. Only a browser that hangs takes this long.
TIMEOUT = 300


def program() -> str | None:
    return next(filter(None, map(shutil.which, PROGRAMS)), None)


class Browser:
    """One page. `complaints` has every message, error and request to a network that it made."""

    def __init__(self, path: str, *flags: str):
        self.profile = tempfile.mkdtemp(prefix="needletail-browser-")
        down, self.commands = os.pipe()
        self.events, up = os.pipe()
        # As root Chromium runs only without its sandbox; it opens nothing but files of the test.
        sandbox = ["--no-sandbox"] if os.geteuid() == 0 else []

        def place_pipes() -> None:
            # Chromium reads 3 and writes 4. Either may be the other's number now.
            first, second = (fcntl.fcntl(pipe, fcntl.F_DUPFD, 10) for pipe in (down, up))
            os.dup2(first, 3)
            os.dup2(second, 4)

        self.process = subprocess.Popen(
            [path, "--headless", "--disable-gpu", "--hide-scrollbars", "--disable-dev-shm-usage", "--no-first-run", "--disable-background-networking",
             "--remote-debugging-pipe", f"--user-data-dir={self.profile}", *sandbox, *flags, "about:blank"],
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, close_fds=False, preexec_fn=place_pipes)
        os.close(down)
        os.close(up)
        self.input = bytearray()
        self.count = 0
        self.session = None
        self.loaded = False
        self.complaints: list[str] = []
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        self.session = self.call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        for domain in ("Page", "Runtime", "Log", "Network"):
            self.call(domain + ".enable")

    def __enter__(self) -> "Browser":
        return self

    def __exit__(self, *_: object) -> None:
        self.process.terminate()
        try:
            self.process.wait(10)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        os.close(self.commands)
        os.close(self.events)
        shutil.rmtree(self.profile, ignore_errors=True)

    def receive(self, deadline: float) -> dict:
        while b"\0" not in self.input:
            if not select.select([self.events], [], [], max(0, deadline - time.monotonic()))[0]:
                raise Failure("the browser does not answer")
            data = os.read(self.events, 1 << 20)
            if not data:
                raise Failure("the browser ended")
            self.input += data
        text, _, rest = self.input.partition(b"\0")
        self.input = rest
        return json.loads(text)

    def note(self, event: dict) -> None:
        method, told = event.get("method"), event.get("params", {})
        if method == "Page.loadEventFired":
            self.loaded = True
        elif method in ("Runtime.consoleAPICalled", "Runtime.exceptionThrown", "Log.entryAdded"):
            self.complaints.append(json.dumps(told)[:500])
        elif method == "Network.requestWillBeSent" and not told["request"]["url"].startswith(("file:", "data:", "about:")):
            self.complaints.append("asks for " + told["request"]["url"])

    def call(self, method: str, **parameters: object) -> dict:
        self.count += 1
        message = {"id": self.count, "method": method, "params": parameters} | ({"sessionId": self.session} if self.session else {})
        os.write(self.commands, json.dumps(message).encode() + b"\0")
        deadline = time.monotonic() + TIMEOUT
        while True:
            answer = self.receive(deadline)
            if answer.get("id") == self.count:
                if "error" in answer:
                    raise Failure(f"{method}: {answer['error']}")
                return answer["result"]
            self.note(answer)

    def open(self, url: str, width: int = 1600, scheme: str = "light", scripts: bool = True) -> None:
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=1000, deviceScaleFactor=1, mobile=False)
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])
        self.call("Emulation.setScriptExecutionDisabled", value=not scripts)
        # Another fragment of the same page alone would load nothing.
        for address in ("about:blank", url):
            self.loaded = False
            self.call("Page.navigate", url=address)
            deadline = time.monotonic() + TIMEOUT
            while not self.loaded:
                self.note(self.receive(deadline))

    def run(self, script: str) -> object:
        """The value of an expression in the page."""
        answer = self.call("Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True)
        if "exceptionDetails" in answer:
            raise Failure(f"{script}: {answer['exceptionDetails']}")
        return answer["result"].get("value")

    def picture(self, path: str) -> None:
        """All of the page, not only what fits on the screen."""
        data = self.call("Page.captureScreenshot", captureBeyondViewport=True)["data"]
        with open(path, "wb") as file:
            file.write(base64.b64decode(data))
