"""The installed SDKs, as run.sh names them: KIND-LANGUAGE=PLACE."""

import os

HERE = os.path.dirname(os.path.abspath(__file__))


class Sdk:
    """The kind is statsig, statsig-legacy, statsig-device, flagd, ofrep or unleash. The place is its Python or node_modules."""

    def __init__(self, argument):
        self.name, self.place = argument.split("=", 1)
        self.kind, self.language = self.name.rsplit("-", 1)
        self.format = self.kind.partition("-")[0]

    def command(self, script):
        """The command that runs the script of this directory in the SDK's language."""
        path = os.path.join(HERE, script)
        if self.language == "python":
            return [self.place, f"{path}.py"]
        node = ["env", f"NODE_PATH={self.place}", "node", "--no-deprecation"]
        if self.language == "browser":
            return [*node, os.path.join(HERE, "browser_app.js"), self.kind]
        return [*node, f"{path}.js"]

    def transports(self, tls_mode):
        """How a running application gets changes. The on-device client asks only when the application tells it to."""
        if self.kind == "statsig-device":
            return []
        has_grpc = self.name != "statsig-legacy-node" and (self.format, tls_mode) != ("flagd", "mtls")
        has_http = (self.format, tls_mode) == ("statsig", "none")
        return [transport for transport, has in [("grpc", has_grpc), ("http", has_http)] if has]
