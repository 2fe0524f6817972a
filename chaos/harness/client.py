"""The `meridian` command in the hands of an operator."""

import json
from collections.abc import Sequence
from typing import Any

from .processes import ENVIRONMENT, Finished, run
from .timers import ATTEMPT_TIMEOUT, COMMAND_DEADLINE

TOKEN = "operator-of-the-test"


class Client:
    # The words before a command that runs in this client's region. `place` sets them.
    in_region: Sequence[str] = ()

    def __init__(self, binary: str, grpc: str, token: str = TOKEN) -> None:
        self.binary, self.grpc = binary, grpc
        self.environment = (
            ENVIRONMENT | COMMAND_DEADLINE | ATTEMPT_TIMEOUT | {"MERIDIAN_ENDPOINTS": grpc, "MERIDIAN_TOKEN": token}
        )

    def call(self, *words: object, stdin: str = "", code: int | None = 0) -> Finished:
        return run(*self.in_region, self.binary, *words, stdin=stdin, env=self.environment, code=code)

    def meridian(self, *words: object) -> str:
        return self.call(*words).stdout

    def run(self, *words: object, stdin: str = "", code: int | None = 0) -> Any:
        """Returns the last line of the command's JSON."""
        return json.loads(self.call(*words, "--output", "json", stdin=stdin, code=code).stdout.rstrip().rpartition("\n")[2])

    def create_environment(self, name: str) -> str:
        """Returns a new SDK key of it."""
        self.meridian("env", "create", name)
        return self.meridian("key", "create", name).strip()

    def publish(self, environment: str, document: object, document_format: str = "json", *words: object) -> Any:
        """A document that is text goes as it is."""
        text = document if isinstance(document, str) else json.dumps(document, ensure_ascii=False)
        return self.run("publish", environment, "-", "--format", document_format, *words, stdin=text)

    def members(self) -> Any:
        # `status` also exits with an error code while a member is unhealthy.
        return self.run("status", code=None)["nodes"]
