"""A mirror of a vendor's real program."""

import json


class Mirror:
    def __init__(self, node, environment, *source):
        self.node = node
        self.environment = environment
        self.source = source
        node.meridian("mirror", "add", environment, *source)

    def sync(self):
        """Returns what the command says, with its warnings."""
        ran = self.node.call("mirror", "run", self.environment, *self.source, "--once")
        return ran.stdout + ran.stderr

    def document(self):
        return json.loads(self.node.meridian("get", self.environment))
