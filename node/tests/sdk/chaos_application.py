"""An application of a chaos run, with a real SDK behind agents: chaos_application.py CLIENT

One instance of the SDK has the harness's document, whose counter the harness judges. A second one has the flags of a pipeline,
which judges them itself. Each instance has its own agent, because an agent serves one environment.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, closing
from pathlib import Path

from clients import SDKS
from driver import Driver, Flag, Source, wait_for
from harness import check
from pipeline import BUILD, CHECKOUT, MERIDIAN, Pipeline

COUNTER = "meridian_chaos"
COUNTER_PORT, PIPELINE_PORT = 7500, 7510
# The right value of the flag `staff`, by address.
IS_STAFF = {"ada@shop.example": True, "guest@mail.example": False}
# Adds up to this much to each measured wait.
PAUSE_S = 0.05


class Flags:
    """Evaluates in either format. The value None says that the SDK has none."""

    def __init__(self, sdk):
        self.sdk = sdk
        self.is_statsig = sdk.client.format == "statsig"

    def answer(self, flag, email):
        user = {"userID" if self.is_statsig else "targetingKey": email, "email": email}
        [[answer]] = self.sdk.evaluate([flag], [user])
        return answer

    def number(self, name):
        if self.is_statsig:
            return self.answer(Flag("config", name), "any").value.get("counter")
        return self.answer(Flag("number", name), "any").value

    def is_on(self, name, email="any"):
        if self.is_statsig:
            # An unknown gate is off too, so only the missing rule tells a default.
            gate = self.answer(Flag("gate", name), email)
            return gate.value if gate.rule else None
        return self.answer(Flag("boolean", name), email).value


def behind_agent(stack, driver, key, port):
    cache = stack.enter_context(tempfile.TemporaryDirectory())
    command = [MERIDIAN, "agent", "--cache-dir", cache, "--base-port", str(port), "--region", os.environ["CHAOS_REGION"]]
    agent = stack.enter_context(subprocess.Popen(command, env=os.environ | {"MERIDIAN_SDK_KEY": key, "MERIDIAN_TOKEN": key}))
    # The drains of two agents would outlast the 5 s that an application has for its end.
    stack.callback(agent.kill)
    health = [MERIDIAN, "health", "ready", "--admin", f"127.0.0.1:{port + 3}"]
    wait_for(lambda: subprocess.run(health, capture_output=True, check=False).returncode, 0, "the health of the agent")
    return Flags(driver.start(Source(key=key, grpc=f"127.0.0.1:{port}"), "grpc"))


def observe(counted, piped, pipeline):
    """Returns a line for the harness."""
    counter = counted.number(COUNTER)
    staff = {email: counted.is_on("staff", email) for email in IS_STAFF}
    build = piped.number(BUILD)
    is_on = piped.is_on(CHECKOUT)
    values = [counter, *staff.values(), build, is_on]
    if None in values:
        return {COUNTER: None, "evaluations": len(values)}
    wrong = f"staff is {staff}" if staff != IS_STAFF else pipeline.see("build", build) or pipeline.see("is_on", is_on)
    return {COUNTER: counter, "evaluations": len(values), "wrong": wrong, "stop_wait_ms": pipeline.take_stop_wait_ms()}


def main():
    client = SDKS[sys.argv[1]]
    end_file = Path(os.environ["CHAOS_END_FILE"])
    pipeline = Pipeline(client)
    with ExitStack() as stack:
        driver = Driver(client)
        stack.callback(driver.log.unlink)
        stack.callback(lambda: print(driver.log.read_text(errors="replace"), file=sys.stderr))
        stack.enter_context(closing(driver))
        counted = behind_agent(stack, driver, os.environ["MERIDIAN_SDK_KEY"], COUNTER_PORT)
        piped = behind_agent(stack, driver, pipeline.prepare(), PIPELINE_PORT)
        pipeline.start()
        while not end_file.exists():
            print(json.dumps(observe(counted, piped, pipeline)), flush=True)
            time.sleep(PAUSE_S)
        # The application goes on evaluating after a pipeline has failed, so that the rest of the run still counts.
        check(pipeline.is_alive(), "the pipeline has failed; the log has its error")
        check(pipeline.rounds > 0, "the pipeline has finished no round")
        print(f"the pipeline has finished {pipeline.rounds} rounds", file=sys.stderr)


if __name__ == "__main__":
    main()
