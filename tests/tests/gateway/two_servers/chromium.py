"""Opens a URL in Chromium, and runs each line of standard input as a script that leads to another page.

Prints the text of each page as one line of JSON.
"""

import json
import subprocess
import sys
import tempfile

FLAGS = (
    "--headless --no-sandbox --disable-gpu --disable-dev-shm-usage --no-first-run --no-proxy-server --lang=en "
    "--disable-background-networking --disable-component-update --remote-debugging-pipe "
    "'--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'"
)


def receive(wanted):
    while True:
        message = b""
        while (byte := browser.stdout.read(1)) != b"\0":
            assert byte, "Chromium has ended"
            message += byte
        parsed = json.loads(message)
        if wanted in (parsed.get("id"), parsed.get("method")):
            return parsed.get("result")


def call(method, until=1, **params):
    command = {"id": 1 if until == 1 else 2, "method": method, "params": params, **session}
    browser.stdin.write(json.dumps(command).encode() + b"\0")
    browser.stdin.flush()
    return receive(until)


def load(method, **params):
    call(method, "Page.loadEventFired", **params)
    print(json.dumps(call("Runtime.evaluate", expression="document.body.innerText")["result"]["value"]), flush=True)


with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
    start = f"HOME={profile} exec chromium {FLAGS} --user-data-dir={profile} 3<&0 4>&1 > /dev/null 2>&1"
    with subprocess.Popen(["sh", "-c", start], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as browser:
        session: dict[str, str] = {}
        session = call("Target.attachToTarget", flatten=True, **call("Target.createTarget", url="about:blank"))
        blank = "document.readyState == 'complete' || new Promise(done => onload = done)"
        call("Runtime.evaluate", expression=blank, awaitPromise=True)
        call("Page.enable")
        load("Page.navigate", url=sys.argv[1])
        for script in sys.stdin:
            load("Runtime.evaluate", expression=script)
