"""nginx, with all of its files in one directory."""

import re
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path
from signal import SIGTERM

from .processes import Daemon, started


def nginx(directory: Path, config: str, is_ready: Callable[[], object]) -> AbstractContextManager[Daemon]:
    paths = "".join(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    config = re.sub(r"(?m)^http \{", rf"\g<0> access_log off; {paths}", config)
    (directory / "nginx.conf").write_text(config + "\ndaemon off; pid nginx.pid; error_log stderr; events {}")
    return started(["nginx", "-p", directory, "-e", "stderr", "-c", "nginx.conf"], is_ready, SIGTERM)
