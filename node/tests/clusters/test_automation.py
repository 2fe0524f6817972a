"""A ramp and the messages to a chat, while processes are killed. CI_SEED is the first seed, and MERIDIAN_RAMP_SEEDS their number."""

import json
import os
import random
import signal
import threading
import time
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from itertools import groupby, pairwise
from pathlib import Path

import pytest
from harness import ELECTIONS, TOKEN, CommandError, Daemon, Node, cluster, example, fetch, require, until

require("curl", "jq")
FIRST_SEED, SEEDS = int(os.environ.get("CI_SEED", "0")), int(os.environ.get("MERIDIAN_RAMP_SEEDS", "3"))
STEPS, BAKE_S = [1, 10, 50, 100], 1


@pytest.fixture
def shop(binary, keep, tmp_path):
    shop = keep(cluster(Node.voters([binary] * 3, tmp_path, raft=ELECTIONS)))
    shop.meridian("project", "create", "shop")
    return shop


def kill_and_start(*daemons):
    for daemon in daemons:
        daemon.end()
    for daemon in daemons:
        daemon.launch()


@contextmanager
def serving(answer):
    """Yields the address of a server that gives each body to `answer`, which returns a status and a text."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            status, text = answer(self.rfile.read(int(self.headers["content-length"])))
            self.send_response_only(status)
            self.end_headers()
            self.wfile.write(text.encode())

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


class Launch:
    """The ramp's script asks `check` how to end. So each fault comes just before a possible step."""

    def __init__(self, shop, seed):
        self.shop, self.at, self.random = shop, f"shop/seed-{seed}", random.Random(seed)
        self.faults = ["ramp", "leader", "hang", "script", "silence", "edit", *[None] * 4]
        self.random.shuffle(self.faults)
        self.passes, self.timers = [], []

    def later(self, delay_s, action):
        self.timers.append(threading.Timer(delay_s, action))
        self.timers[-1].start()

    def await_faults(self):
        for timer in self.timers:
            timer.join()

    def check(self, body):
        began, (share, ramp_began) = time.time(), map(float, body.split())
        self.await_faults()
        match self.faults.pop() if self.faults else None:
            case "script":
                return 200, "kill -9 $$"
            case "silence":
                return 200, "exit 2"
            case "ramp":
                self.later(self.random.uniform(0, 0.05), self.ramp.process.kill)
            case "leader":
                leader = self.shop.leader()
                self.later(self.random.uniform(0, 0.05), lambda: kill_and_start(leader))
            case "hang":
                process = self.shop.leader().process
                process.send_signal(signal.SIGSTOP)
                self.later(3, lambda: process.send_signal(signal.SIGCONT))
            case "edit":
                self.shop.meridian("flag", "ramp", self.at, "cart", self.random.choice([2, 7, 30]), "--message=colleague")
        self.passes.append({"share": share, "began": began, "ramp_began": ramp_began})
        return 200, "exit 0"

    def run(self, address):
        script = f'eval "$(curl --silent --noproxy "*" --data "{{share}} $BEGAN" {address} || echo exit 2)"'
        # The short deadline leaves some steps with an unknown outcome.
        options = [f"--bake={BAKE_S}s", "--every=1s", "--deadline=2s", f"--run={script}"]
        command = [self.shop.binary, "flag", "ramp", self.at, "cart", ",".join(map(str, STEPS)), *options]
        self.ramp = Daemon(command, Path("ramp.log"), self.shop.environment | {"BEGAN": time.time()})
        with self.ramp:
            code = self.ramp.process.wait(120)
            assert code in (0, 7, 13, -signal.SIGKILL)
        self.await_faults()
        return code == 0

    def judge(self):
        def share(release):
            return float({"nobody": "0", "everybody": "100"}.get(release["after"], release["after"].removesuffix(" %")))

        def whole_history():
            releases = self.shop.run("flag", "history", self.at, "cart")["releases"][::-1]
            return share(releases[-1]) == 100 and releases

        releases = until(whole_history, "the last step", despite=(CommandError,))
        # A colleague's lower share ends the ramp, so the next one begins there. A higher share leaves its steps and checks as they are.
        start = next((index + 1 for index, (old, new) in enumerate(pairwise(releases)) if share(new) < share(old)), len(releases))
        self.judge_ramp([(share(release), release) for release in releases[:start]])
        self.judge_ramp([(share(release), release) for release in releases[start:]])

    def judge_ramp(self, history):
        def seconds(release):
            return release["time_ms"] / 1000

        for (old_share, old), (new_share, new) in pairwise(history):
            if "colleague" in new["message"]:
                continue
            assert new_share == min(step for step in STEPS if step > old_share), f"{old} is overwritten by {new}"
            first_share, first = history[0]
            checked = max(step for step in [first_share, *STEPS] if first_share <= step < new_share)
            # The voters' time may differ a little from this process's.
            since, end = next(seconds(release) for share, release in history if share >= checked) - 0.1, seconds(new) + 0.1
            baked = since + (BAKE_S if checked else 0)
            passes = [run for run in self.passes if run["share"] == checked and baked <= run["began"] <= end]
            assert passes, f"no check at {checked} % has passed before {new}"
            is_new_ramp = passes[-1]["ramp_began"] >= seconds(first) - 0.1
            assert "colleague" not in first["message"] or is_new_ramp, f"the ramp has overwritten {first}"


def test_share_rises_only_after_a_passed_check_through_kills(shop):
    for seed in range(FIRST_SEED, FIRST_SEED + SEEDS):
        print(f"seed {seed}", flush=True)
        launch = Launch(shop, seed)
        shop.meridian("env", "create", launch.at)
        shop.meridian("flag", "create", launch.at, "cart", "--format", ["statsig", "flagd", "unleash"][seed % 3])
        with serving(launch.check) as address:
            assert any(launch.run(address) for _ in range(20))
        launch.judge()


def test_thousand_changes_reach_the_chat_in_order(shop, keep):
    messages, refused, is_down = [], [], threading.Event()

    def chat(body):
        into, status = (refused, 503) if is_down.is_set() else (messages, 200)
        into.append(json.loads(body)["text"])
        return status, ""

    def change(numbers):
        admin = shop.leader().admin
        for number in numbers:
            request_id = f"00000000-0000-4000-8000-{number:012}"
            body = json.dumps({"put": {"entry/db": {"pool": number}}, "message": f"<!here> {number}", "request_id": request_id})
            headers = {"authorization": f"Bearer {TOKEN}"}
            until(lambda b=body, h=headers: fetch(admin, "/objects/shop/live", b, h), "a change", despite=(OSError,))

    shop.meridian("env", "create", "shop/live")
    shop.publish("shop/live", {"db": {"pool": -1}}, "json", "--wait")
    Path("post.sh").write_text(example("operations/audit.md", "sh", {r"(?m)^meridian .*\n": ""}, "Post each change to a chat"))
    options = ["--project=shop", "--limit=0", "--follow", "--cursor=cursor", "--run=sh post.sh"]
    variables = shop.environment | {"WEBHOOK": keep(serving(chat)), "no_proxy": "*"}
    tail = keep(Daemon([shop.binary, "audit", "tail", *options], Path("tail.log"), variables))
    tail.wait_for(Path("cursor").exists)

    change(range(200))
    is_down.set()
    change(range(200, 250))
    tail.wait_for(lambda: len(refused) > 1)
    is_down.clear()
    kill_and_start(shop.leader())
    change(range(250, 500))
    tail.wait_for(lambda: len(messages) > 250)
    kill_and_start(tail)
    change(range(500, 750))
    kill_and_start(*shop.nodes)
    change(range(750, 1000))
    tail.wait_for(lambda: messages[-1].endswith(" 999"), timeout_s=600)

    assert [int(text.split()[-1]) for text, _ in groupby(messages)] == list(range(1000))
    assert len(messages) <= 1001
    assert all(text.startswith("shop/live: db: pool changed") and "<" not in text for text in messages)
