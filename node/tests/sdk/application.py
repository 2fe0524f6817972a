"""Runs an application with a real SDK, which reports each change of one flag."""

import json
import queue
import subprocess
import threading

from cluster import Failed, check


class Application:
    """Runs until it is stopped."""

    def __init__(self, command):
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        self.lines = queue.Queue()
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self):
        for line in self.process.stdout:
            self.lines.put(json.loads(line))

    def next(self, expected, within_s):
        """The next change, which must be to this value."""
        try:
            change = self.lines.get(timeout=within_s)
        except queue.Empty:
            raise Failed(f"the flag was not {expected} within {within_s} s") from None
        check(change["value"] is expected, f"the flag should be {expected}: {change}")
        return change

    def check_silence(self):
        check(self.lines.empty() and self.process.poll() is None, "the flag changed while every node was dead")

    def stop(self):
        # A browser's application closes the browser first.
        self.process.terminate()
        self.process.wait()
