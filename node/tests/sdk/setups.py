"""The set-up that the manual and the console show for an SDK is complete.

Each runs beside an agent, on a host with proxy variables. It must have its flag and its ID list at the first answer, follow both
quickly, outlive a restart of the agent, report its use of the flag, and look up no host that its comments do not name.
The test changes only the key and the ports, and repeats the line that prints the flag for each line of stdin.
"""

import itertools
import json
import os
import re
import socket
import subprocess
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from signal import SIGTERM

from clients import DRIVERS, INSTALL
from driver import WITHIN_S, wait_for
from harness import ENVIRONMENT, ROOT, TARGET, Daemon, Node, check, reserve_address, tail, until
from harness import run as run_command
from harness.cluster import FOR_SDKS
from testbed import Environment

PAGES = ["flagd.md", "statsig.md", "unleash.md", "evaluation.md"]
LANGUAGES = {"Python": "python", "Node": "js", "Chromium": "js", "Go": "go", "Java": "java"}
# The manual has no program for these, nor for any client in another language or behind a proxy.
WITHOUT_SETUP = {"statsig-lite-node", "statsig-serverless-node", "statsig-js-browser"}

PRINTS = r"(?m)^( *|\t*)((?:print|console\.log|fmt\.Println|System\.out\.println)\(.*\"checkout\".*)$"
LOOPS = {
    "Python": r"\1for _ in __import__('sys').stdin: \2",
    "Node": r"for await (const _ of (await import('node:readline')).createInterface(process.stdin)) \2",
    "Chromium": r"globalThis.ask = () => { \2 };",
    "Go": r"for _, end := fmt.Scan(new(string)); end == nil; _, end = fmt.Scan(new(string)) { \2 }",
    "Java": r"for (var in = new java.util.Scanner(System.in); in.hasNextLine(); in.nextLine()) \2",
}

# By default, SDKs poll flags every 10 s or more, and lists every 60 s.
QUICK_S = 4
QUICK_LISTS_S = 20
# It polls lists every 30 s at most.
SLOW_POLLER = "statsig-legacy-node"
# It loses changes of a list, as its set-up says.
LOSES_LISTS = "statsig-java"
# These kinds get all flags at once, and their protocols have no reports.
WITHOUT_REPORTS = {"flagd", "ofrep-browser"}
# The others must send their last report when they end.
REPORT_WHILE_RUNNING = {"statsig-browser", "statsig-device-node", "unleash-browser", "unleash-java"}

NAME_SERVERS = (f"127.0.53.{number}" for number in itertools.count(1))


def runtime(client):
    # The on-device client sends events only from a browser.
    return "Chromium" if client.kind == "statsig-device" else client.title.partition(":")[0]


def setup_of(client):
    """The one block whose first line names the client's package."""
    package = re.escape(client.title.split("`")[1])
    text = "".join((ROOT / "docs/guide" / page).read_text() for page in PAGES)
    blocks = re.findall(rf"(?ms)^```{LANGUAGES[runtime(client)]}\n((?:#|//) [^\n]*[ /']{package}[ ,=\n].*?)^```$", text)
    check(len(blocks) == 1, f"the manual has {len(blocks)} set-ups for it")
    return blocks[0]


def command_for(client, code, directory):
    code, count = re.subn(PRINTS, LOOPS[runtime(client)], code)
    check(count == 1, f"{count} lines print the flag")
    place = TARGET / f"sdk-{client.name}"
    file = directory / {"Python": "app.py", "Go": "main.go", "Java": "App.java"}.get(runtime(client), "app.js")
    file.write_text(code)
    if runtime(client) == "Python":
        return [place / "bin/python", "-u", file]
    if runtime(client) == "Go":
        run_command(INSTALL, "go-file", file, directory / "app")
        return [directory / "app"]
    if runtime(client) == "Java":
        options = [f"-Djava.io.tmpdir={directory}", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
        return ["java", *options, "-cp", TARGET / "sdk-java/lib/*", file]
    (directory / "node_modules").symlink_to(place / "node_modules")
    if runtime(client) == "Chromium":
        return ["env", f"NODE_PATH={place}/node_modules", "node", DRIVERS / "node/page.js", file]
    return ["node", file]


@contextmanager
def name_server(directory):
    """Yields the words that make a command use a server that knows no name, and the names that it was asked for."""
    address, names = next(NAME_SERVERS), set()

    def serve():
        with suppress(OSError):
            while (received := server.recvfrom(512))[0]:
                query, sender = received
                names.add(re.sub(rb"[^\w-]", b".", query[13:].partition(b"\0")[0]).decode())
                server.sendto(query[:2] + b"\x81\x83" + query[4:], sender)

    file = directory / "resolv.conf"
    file.write_text(f"nameserver {address}\nsearch .\n")
    words = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', file]
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind((address, 53))
        threading.Thread(target=serve, daemon=True).start()
        run_command(*words, "getent", "hosts", "control.test", code=None)
        check(names == {"control.test"}, f"the test does not see which hosts a program looks up: {names}")
        names.clear()
        yield words, names


class Program(Daemon):
    def answers(self):
        return re.findall(r"(?mi)^(true|false)$", self.log.read_text(errors="replace"))

    def value(self):
        count = len(self.answers())
        with suppress(BrokenPipeError):
            os.write(self.process.stdin.fileno(), b"ask\n")
        self.wait_for(lambda: len(self.answers()) > count, WITHIN_S)
        return self.answers()[count].lower() == "true"

    def finish(self):
        self.process.stdin.close()
        with suppress(subprocess.TimeoutExpired):
            self.process.wait(WITHIN_S)
        check(self.process.poll() == 0, f"it does not end in order\n{tail(self.log)}")


def follow(client, matrix):
    directory = matrix.directory / f"setup-{client.name}"
    directory.mkdir()
    matrix.node.meridian("project", "create", client.name)
    environment = Environment(matrix.node, f"{client.name}/live", client.format)
    is_page = runtime(client) == "Chromium"
    has_lists = client.format == "statsig" and client.kind != "statsig-device"

    def edit(subject, verb, *words, stdin=""):
        matrix.node.call(subject, verb, environment.name, *words, stdin=stdin)

    def seconds_until(expected, *words, stdin=""):
        # The time includes the command, because a stop waits for its clients.
        began = time.monotonic()
        edit(*words, stdin=stdin)
        wait_for(program.value, expected, " ".join(words))
        return time.monotonic() - began

    def is_reported():
        if is_page:
            # Anyone can send the reports of a page, so they count as events, but not as a use.
            events = map(json.loads, matrix.node.meridian("events", "tail", client.name, "--output", "json").splitlines())
            return any(it["kind"] in ("exposure", "event") and it["name"].endswith("checkout") for it in events)
        flags = matrix.node.run("flag", "unused", environment.name, "--for", "1h")["flags"]
        return any(flag["id"].endswith("/checkout") and flag["verdict"] == "used" for flag in flags)

    if has_lists:
        # A list needs an environment in Statsig's format.
        edit("flag", "create", "other", "--format", client.format)
        edit("list", "add", "beta", "-", stdin="user-1\nuser-2\nuser-3\n")
    edit("flag", "create", "checkout", "--format", client.format, "--when", "id in_id_list beta" if has_lists else "id=user-1")
    agent_key = environment.secret.key
    key = environment.public.key if is_page else agent_key
    if client.kind == "statsig-device":
        agent_key = key = "client-of-the-on-device-set-up"
        edit("key", "create", "--job", "--no-history", "--import", "-", stdin=key)
    code = setup_of(client)

    with ExitStack() as stack:
        agent = Node.agent(matrix.node, directory / "agent", agent_key, **FOR_SDKS)
        stack.enter_context(agent).wait_until_ready()
        local = re.sub(
            r'"(secret|client)-…"', json.dumps(key), code.replace("https://flags.example.com", "http://127.0.0.1:7402")
        )
        local = re.sub(r"\b740([02])\b", lambda port: str(agent.port + int(port[1])), local)
        watched, names = stack.enter_context(name_server(directory))
        # Vendors use HTTPS, so their names still reach the name server.
        proxies = dict.fromkeys(["http_proxy", "HTTP_PROXY"], f"http://{reserve_address()}")
        proxies["NO_PROXY"] = "127.0.0.1" if "127.0.0.1 to NO_PROXY" in code else "internal.test"
        variables = {name: value for name, value in ENVIRONMENT.items() if not name.lower().endswith("_proxy")}
        variables |= proxies | {"MERIDIAN_SDK_KEY": key, "TMPDIR": directory, "XDG_CACHE_HOME": directory}
        command = [*watched, *command_for(client, local, directory)]
        program = stack.enter_context(Program(command, directory / f"{client.name}.log", variables, SIGTERM))

        check(program.value(), "its first answer is the default")
        waits = [seconds_until(verb == "resume", "flag", verb, "checkout") for verb in ["stop", "resume"] * 2]
        # Each later change comes just after a poll, and so waits for a whole interval. A busy machine delays only some of them.
        wait_s = min(waits[1:])
        check(wait_s < QUICK_S * (4 if is_page else 1), f"changes take {waits} s")

        agent.stop()
        edit("flag", "stop", "checkout")
        # Some polls and reconnects have to fail.
        time.sleep(3)
        agent.restart()
        wait_for(program.value, False, "a stop during a restart of the agent")

        if has_lists and client.name != LOSES_LISTS:
            seconds_until(True, "flag", "resume", "checkout")
            list_s = seconds_until(False, "list", "remove", "beta", "-", stdin="user-1\n")
            check(list_s < QUICK_LISTS_S or client.name == SLOW_POLLER, f"a change of the list takes {list_s:.0f} s")

        if client.name not in REPORT_WHILE_RUNNING:
            program.finish()
        if client.kind not in WITHOUT_REPORTS:
            until(is_reported, "the report of the flag's use", WITHIN_S, 1)
    unnamed = {name for name in names if f"Block {name} " not in code and not name.startswith(socket.gethostname())}
    check(not unnamed, f"it looks up {unnamed}")
    print(f"{client.name}: a change takes {wait_s:.1f} s; it looks up {', '.join(sorted(names)) or 'no host'}")


def run(matrix):
    clients = [it for it in matrix.clients if runtime(it) in LANGUAGES and not it.proxy and it.name not in WITHOUT_SETUP]
    matrix.each(clients, follow, matrix)
