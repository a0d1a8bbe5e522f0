"""Headless Chromium, driven through its DevTools pipe. It resolves no names, so it reaches 127.0.0.1 only."""

import base64
import json
import os
import select
import shutil
import subprocess
import tempfile

from harness import timing
from harness.checks import Skipped

FLAGS = ("--headless", "--no-sandbox", "--disable-gpu", "--hide-scrollbars", "--remote-debugging-pipe", "--no-first-run",
         "--disable-background-networking", "--disable-component-update", "--no-proxy-server",
         "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
COMPLAINTS = ("Runtime.exceptionThrown", "Runtime.consoleAPICalled", "Log.entryAdded", "Page.javascriptDialogOpening")


def find():
    """The program; skips the check without it."""
    binary = shutil.which("chromium") or shutil.which("chromium-browser")
    if binary is None:
        raise Skipped("chromium is not installed")
    return binary


class Browser:
    """One tab. `complaints` has the page's exceptions, console lines and alerts."""

    def __init__(self, binary):
        self.profile = tempfile.mkdtemp(prefix="browser-")
        # Chromium reads commands from descriptor 3 and answers on 4.
        self.process = subprocess.Popen(["sh", "-c", 'exec "$@" 3<&0 4>&1 </dev/null >/dev/null', "sh", binary, *FLAGS,
                                         "--user-data-dir=" + self.profile, "about:blank"],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, bufsize=0)
        self.buffer, self.count, self.session, self.complaints = b"", 0, {}, []

    def __enter__(self):
        try:
            target = self.call("Target.createTarget", url="about:blank")
            self.session = self.call("Target.attachToTarget", flatten=True, **target)
            for domain in ("Runtime", "Log", "Page"):
                self.call(domain + ".enable")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *unused):
        self.process.stdin.close()  # Chromium ends with its pipe
        try:
            self.process.wait(timing.LIMIT)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        self.process.stdout.close()
        shutil.rmtree(self.profile, ignore_errors=True)

    def receive(self):
        while b"\0" not in self.buffer:
            ready = select.select([self.process.stdout], [], [], timing.LIMIT)[0]
            data = os.read(self.process.stdout.fileno(), 1 << 20) if ready else b""
            if not data:
                raise AssertionError("chromium does not answer")
            self.buffer += data
        message, _, self.buffer = self.buffer.partition(b"\0")
        return json.loads(message)

    def call(self, method, **params):
        self.count += 1
        self.process.stdin.write(json.dumps({"id": self.count, "method": method, "params": params, **self.session}).encode() + b"\0")
        while True:
            message = self.receive()
            if message.get("method") in COMPLAINTS:
                self.complaints.append(json.dumps(message["params"])[:400])
            elif message.get("id") == self.count:
                if "error" in message:
                    raise AssertionError("%s: %s" % (method, message["error"]))
                return message["result"]

    def value(self, expression):
        """What a JavaScript expression gives in the page."""
        result = self.call("Runtime.evaluate", expression=expression, returnByValue=True)
        if "exceptionDetails" in result:
            raise AssertionError("%s: %s" % (expression, result["result"].get("description")))
        return result["result"].get("value")

    def wait(self, expression):
        """Returns when the expression is true."""
        if not timing.until(lambda: self.value(expression)):
            raise AssertionError("never true: %s\n%s\n%s" % (expression, self.value("document.body.innerText"), self.complaints))

    def open(self, url, width, dark=False):
        """Loads a page anew; a screen below 500 pixels is a phone's."""
        self.call("Page.navigate", url="about:blank")
        self.wait("location.href == 'about:blank'")
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=844, deviceScaleFactor=1, mobile=width < 500)
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": "dark" if dark else "light"}])
        self.call("Page.navigate", url=url)
        self.wait("location.href != 'about:blank' && document.readyState == 'complete'")

    def screenshot(self, path, whole=True):
        """Writes the whole page, or what the screen shows, as PNG."""
        size = self.call("Page.getLayoutMetrics")["cssContentSize"]
        options = {"captureBeyondViewport": True, "clip": {**size, "scale": 1}} if whole else {}
        with open(path, "wb") as file:
            file.write(base64.b64decode(self.call("Page.captureScreenshot", **options)["data"]))
