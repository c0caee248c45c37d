"""Drives a headless Chromium through its DevTools protocol, on pipes."""

import asyncio
import base64
import itertools
import json
import os
import signal
import subprocess
import time
from pathlib import Path
from typing import Any, Dict

from time_limits import OutOfTime

#: Seconds to wait for the browser.
PATIENCE = 90.0
#: The browser resolves no name, so it reaches only the addresses of a test.
OPTIONS = ["--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--disable-background-networking"]
OPTIONS += ["--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--remote-debugging-pipe"]


class Browser:
    """Runs during an ``async with`` block, with its profile in a folder."""

    def __init__(self, profile: Path) -> None:
        self._profile, self._numbers = profile, itertools.count(1)

    async def __aenter__(self) -> "Browser":
        # Chromium reads commands from descriptor 3, and answers on 4.
        command = ["sh", "-c", 'exec chromium "$@" 3<&0 4>&1 >/dev/null 2>&1', "sh", *OPTIONS, f"--user-data-dir={self._profile}"]
        pipes: Dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        self._process = await asyncio.create_subprocess_exec(*command, limit=1 << 24, start_new_session=True, **pipes)
        return self

    async def __aexit__(self, *error: Any) -> None:
        os.killpg(self._process.pid, signal.SIGKILL)
        await self._process.communicate(b"")

    async def command(self, method: str, session: str = "", **parameters: Any) -> Any:
        """Returns the result of a command. Only one may run at a time."""
        number = next(self._numbers)
        message = {"id": number, "method": method, "params": parameters, **({"sessionId": session} if session else {})}
        self._process.stdin.write(json.dumps(message).encode() + b"\0")
        while True:
            answer = json.loads((await asyncio.wait_for(self._process.stdout.readuntil(b"\0"), PATIENCE))[:-1])
            if answer.get("id") == number:
                assert "result" in answer, answer
                return answer["result"]

    async def open(self, url: str) -> "Tab":
        """Opens a page in a window of its own, and waits until it is loaded."""
        target = await self.command("Target.createTarget", url="about:blank", newWindow=True)
        tab = Tab(self, (await self.command("Target.attachToTarget", flatten=True, **target))["sessionId"])
        await tab.command("Page.navigate", url=url)
        await tab.until("location.protocol == 'http:' && document.readyState == 'complete'")
        return tab


class Tab:
    def __init__(self, browser: Browser, session: str) -> None:
        self._browser, self._session = browser, session

    async def command(self, method: str, **parameters: Any) -> Any:
        return await self._browser.command(method, self._session, **parameters)

    async def value(self, expression: str) -> Any:
        """Returns the value of JavaScript."""
        evaluated = await self.command("Runtime.evaluate", expression=expression, returnByValue=True)
        assert "exceptionDetails" not in evaluated, evaluated
        return evaluated["result"].get("value")

    async def until(self, condition: str) -> None:
        end = time.monotonic() + PATIENCE
        while not await self.value(f"Boolean({condition})"):
            if time.monotonic() >= end:
                raise OutOfTime(f"not within {PATIENCE} s: {condition}\n{await self.value('document.body.innerText')}")
            await asyncio.sleep(0.1)

    async def enter(self, text: str) -> None:
        """Types into the page's first input, and presses Enter."""
        await self.value("document.querySelector('input').focus()")
        await self.command("Input.insertText", text=text)
        await self.command("Input.dispatchKeyEvent", type="keyDown", key="Enter", text="\r", windowsVirtualKeyCode=13)

    async def reload(self) -> None:
        await self.value("window.isOld = true")
        await self.command("Page.reload")
        await self.until("!window.isOld && document.readyState == 'complete'")

    async def screenshot(self) -> bytes:
        """Returns a PNG."""
        return base64.b64decode((await self.command("Page.captureScreenshot"))["data"])
