"""Plays the life of a cluster in AWS from what the modules render, with real systemd, disks, firewalls and daemons.

run.sh starts it in namespaces of its own. Each day begins with the cluster that the previous one left.
"""

import json
import os
import re
import shlex
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from cloud import Cloud
from instance import BALANCER, OPERATOR, Instance, run, until

EAST, EUROPE, TOKEN = "us-east-1", "eu-west-1", "operator-of-the-test"
work, program, reader = Path(sys.argv[1]), sys.argv[2], sys.argv[3]
cloud = Cloud(work, program)
states: dict[str, Any] = {}
# By the last part of their names, in the first region.
voters: dict[int, Instance] = {}


def render(file: str = "render.tftest.hcl", *options: str) -> None:
    certificates = {name: cloud.authority(name) for name in ["east", "europe", "next", "learners"]}
    (work / "ca.pem").write_text("".join(certificates.values()))
    run("terraform", "get")
    options += (f"-filter={file}", f"-var=certificates={json.dumps(certificates)}")
    for line in run("terraform", "test", "-json", "-verbose", *options).splitlines():
        if line.startswith("{") and "test_state" in (message := json.loads(line)):
            states[message["@testrun"]] = {key: message["test_state"][key] for key in ["root_module", "outputs"]}
    os.environ.update(MERIDIAN_CA=str(work / "ca.pem"), MERIDIAN_TOKEN=TOKEN, MERIDIAN_DEADLINE="60s")


def machines(role: str) -> list[Instance]:
    return [instance for instance in cloud.instances.values() if instance.role == role]


def meridian(command: str, at: Instance | None = None, stdin: str = "") -> str:
    endpoints = ",".join(f"https://{it.address}:7400" for it in ([at] if at else machines("voter")))
    return run(program, *command.split(), "--endpoints", endpoints, stdin=stdin)


def operate(machine: Instance, script: str) -> str:
    return machine.shell(cloud.state["outputs"]["operate"]["value"] + script, stdin=TOKEN + "\n")


def roles() -> list[str]:
    return [member["role"] for member in json.loads(meridian("member list --output json"))["members"]]


def wait_for_voters(count: int) -> None:
    until(f"{count} voters", lambda: sum(role != "learner" for role in roles()) == count)


def serves(machine: Instance, text: str) -> None:
    url = "https://localhost:7402/v1/projects/shop/environments/live/config"
    fetch = f"curl -fsSk -H 'authorization: Bearer {cloud.secrets['reader']}' {url}"
    until(f"{machine.name} serves {text}", lambda: text in machine.shell(fetch))


def publish_reaches_all(text: str) -> None:
    meridian("publish shop/live - --format json", stdin=json.dumps({"day": text}))
    for machine in cloud.instances.values():
        serves(machine, text)


def tells(machine: Instance, text: str) -> None:
    until(f"the log group has '{text}' from {machine.name}", lambda: any(text in line for line in machine.log))


def alarms_are(expected: set[str]) -> None:
    def agree() -> bool:
        raised = cloud.alarms(EAST)
        assert raised == expected, f"the alarms are {raised}"
        return True

    until(f"the alarms {expected}", agree)


def renew() -> None:
    """Does now what the timer does within ten minutes."""
    for machine in cloud.instances.values():
        machine.shell("meridian-machine certificates")


def first_boot_survives_failing_and_late_calls() -> None:
    cloud.apply(states["one_region"])
    cloud.flaky = True
    voters.update({slot: cloud.launch_voter(f"{EAST}-{slot}") for slot in [1, 2, 3]})
    learner = cloud.launch_reader("learner", f"{EAST}a", "10.10.0.100")
    until("the learner joins", lambda: learner.hooks == ["join"])
    cloud.flaky = False
    tells(voters[1], "ServiceUnavailable: ec2:AttachVolume")
    assert voters[1].shell("stat --format %u /var/lib/meridian/identity") == "740"
    for machine in [voters[1], learner]:
        assert machine.shell("cat /proc/sys/net/ipv4/tcp_slow_start_after_idle") == "0"


def first_publish_works_from_the_output_operate() -> None:
    operate(voters[2], "meridian project create shop; meridian env create shop/live")
    operate(voters[2], """echo '{"banner": true}' | meridian publish shop/live - --format json""")
    cloud.secrets["reader"] = meridian("key create shop/live")
    [learner] = machines("learner")
    assert "banner" in meridian("get shop/live --at-least-version 1", learner)
    listing = f"meridian project list --endpoints https://{learner.address}"
    operate(voters[1], f"{listing}:7404; ! {listing}:7400 --deadline 2s")
    # main.tf denies the second address.
    connect = f"curl -sk --output /dev/null https://{learner.address}:7400 --interface"
    run("sh", "-c", f"{connect} {OPERATOR} && ! {connect} {BALANCER}")


def missing_secret_is_told_and_awaited() -> None:
    edge = cloud.launch_reader("edge", f"{EAST}a", "10.10.0.200")
    tells(edge, "cannot read the token from arn:")
    cloud.secrets["edge"] = meridian("operator create edges --role edge")
    until("the edge joins", lambda: edge.hooks == ["join"])
    serves(edge, "banner")
    alarms_are(set())


def full_learner_grows_its_group_and_pages() -> None:
    [learner] = machines("learner")
    assert not cloud.growing_groups(EAST)
    # Only one report has the refusal, and the cloud keeps only the last report. So the timer must send none in between.
    learner.shell("systemctl stop meridian-report.timer meridian-machine@report.service")
    learner.shell("""cd /etc/meridian; cp node.json kept; sed -i 's/^{/{"limits":{"streams":1},/' node.json""")
    learner.shell("systemctl reload meridian")
    until("the lower limit", lambda: "meridian_config_streams_limit 1\n" in learner.probe("metrics").replace(".0\n", "\n"))
    url = f"https://{learner.address}:7402/v1/projects/shop/environments/live/config/stream"
    stream = ["curl", "-sfkN", "-H", f"authorization: Bearer {cloud.secrets['reader']}", url]
    first = subprocess.Popen([*stream, "--interface", BALANCER], stdout=subprocess.PIPE)
    assert first.stdout and first.stdout.readline()
    # A second client, with another address.
    learner.shell(f"! {shlex.join(stream)} --max-time 5")
    until("the failed read", lambda: re.search(r'slo_events_total.*"reads".*"bad".* 1', learner.probe("metrics")))
    raised = cloud.alarms(EAST)
    assert raised == {"light-clients-refused", "reads-fail"}, f"the alarms are {raised}"
    learner.shell("systemctl start meridian-report.timer")
    assert cloud.growing_groups(EAST) == {"acme-learner"}
    first.terminate()
    learner.shell("mv /etc/meridian/kept /etc/meridian/node.json; systemctl reload meridian")
    alarms_are(set())
    assert not cloud.growing_groups(EAST)


def learners_and_edges_get_no_certificate_of_voters() -> None:
    authority = cloud.resources(EAST, "aws_ssm_parameter.authorities")["signer/voter"]["insecure_value"]
    for machine in machines("learner") + machines("edge"):
        assert "AccessDenied" in machine.shell(f"! aws acm-pca issue-certificate --certificate-authority-arn {authority} 2>&1")
    assert (work / "learners.pem").read_text().strip() not in voters[1].shell("cat /etc/meridian/ca.pem")


def drained_region_keeps_its_machines_and_stays_drained() -> None:
    # The leader has no other region to hand over to, so the command would wait in vain.
    meridian(f"drain --region {EAST} --force --no-wait")
    late = cloud.launch_reader("learner", f"{EAST}b", "10.10.64.100")
    until("the late learner completes its launch", lambda: late.hooks == ["join"])
    for learner in machines("learner"):
        learner.shell("touch --date='1 hour ago' /run/meridian-alive; meridian-machine report")
        assert learner.probe("readyz") == "drained" and learner.healthy
    meridian(f"undrain --region {EAST}")


def scale_in_fails_no_read() -> None:
    endpoints = ",".join(f"{it.zone}=https://{it.address}:7400" for it in machines("learner"))
    leaving, output = machines("learner")[0], work / "reader"
    arguments = f"--endpoints {endpoints} --region {leaving.zone} --environment shop/live --ca {work}/ca.pem --token {TOKEN}"
    client = subprocess.Popen([reader, *arguments.split()], stdout=output.open("w"), stderr=subprocess.STDOUT)

    def answered() -> int:
        return max(map(int, re.findall(r"(\d+) answered", output.read_text())), default=0)

    until("the client reads", answered)
    cloud.flaky, leaving.lifecycle = True, "Terminated"
    until("the learner leaves", lambda: leaving.hooks == ["join", "leave"])
    cloud.flaky = False
    cloud.terminate(leaving)
    before = answered()
    until("the client reads on", lambda: answered() > before + 100)
    client.terminate()
    assert re.findall(r"\d+ failed, \d+ backwards", output.read_text())[-1] == "0 failed, 0 backwards", output.read_text()
    assert roles().count("learner") == 1


def lost_zone_pages_and_publishing_continues() -> None:
    lost = [machine for machine in cloud.instances.values() if machine.zone == f"{EAST}a"]
    for machine in lost:
        machine.power_off()
        del cloud.instances[machine.address]
    publish_reaches_all("without a zone")
    alarms_are({"voter-silent"})
    for machine in lost:
        cloud.launch(machine)
    publish_reaches_all("after a reboot")


def voter_keeps_its_data_on_a_new_image_with_another_user_and_a_larger_disk() -> None:
    identity = voters[3].shell("sha256sum /var/lib/meridian/identity")
    cloud.terminate(voters[3])
    run("truncate", "--size=4G", work / "1003")
    run("losetup", "--set-capacity", cloud.disks["1003"])
    voters[3] = cloud.launch_voter(f"{EAST}-3", users="meridian:x:991:0::/:/bin/false\n")
    publish_reaches_all("on a new image")
    assert voters[3].shell("sha256sum /var/lib/meridian/identity") == identity
    assert voters[3].shell("df --block-size=1G --output=size /var/lib/meridian").split()[-1] == "4"


def added_region_joins_running_voters() -> None:
    # The first region's firewall is applied last, so the new machines cannot reach it at first.
    cloud.state = states["two_regions"]
    added = [cloud.launch_voter(f"{EUROPE}-{slot}") for slot in [1, 2]]
    tells(added[0], f"{voters[1].address}:7401")
    cloud.apply(states["two_regions"])
    renew()
    # With two regions one of them holds a majority, so the leader does not promote by itself.
    until("their votes", lambda: meridian("member promote 2001 2002 --force") is not None)
    wait_for_voters(5)
    publish_reaches_all("in two regions")
    # The ports that reachability probes use.
    for address in [f"{voters[1].address}:7400", f"{machines('learner')[0].address}:7404"]:
        operate(added[0], f"meridian get shop/live --endpoints https://{address}")


def new_authority_signs_without_restarting_a_member() -> None:
    process = voters[1].shell("systemctl show --property MainPID meridian")
    cloud.apply(states["next_authority_and_lost_disks"])
    renew()
    urls = [f"https://{voter.address}:7403/livez" for voter in voters.values()]
    until("the new certificates", lambda: run("curl", "-fsS", "--fail-early", "--cacert", work / "next.pem", *urls))
    publish_reaches_all("with a new authority")
    assert voters[1].shell("systemctl show --property MainPID meridian") == process


def dead_edge_is_given_up() -> None:
    [edge] = machines("edge")
    edge.shell("echo broken >/etc/meridian/node.json; systemctl restart meridian || true")
    until("the daemon fails", lambda: edge.shell("systemctl is-failed meridian"))
    edge.shell("touch --date='1 hour ago' /run/meridian-alive; meridian-machine report")
    assert not edge.healthy
    cloud.terminate(edge)


def lost_majority_is_recovered_by_the_runbook() -> None:
    survivor, [learner] = voters[1], machines("learner")
    # The learner stops first, so that the voter holds the longer log.
    inspect = "systemctl stop meridian; meridian recover inspect --data-dir /var/lib/meridian --output json"
    survivor.shell("cat >learner.json", stdin=learner.shell(inspect))
    meridian("publish shop/live - --format json", stdin='{"day": "before the loss"}')
    serves(survivor, "before the loss")
    cloud.terminate(*[machine for machine in cloud.instances.values() if machine is not survivor])
    operate(survivor, "meridian backup acme.backup --endpoints https://localhost:7400")
    recover = "meridian recover --data-dir /var/lib/meridian --survivor learner.json"
    asked = survivor.shell(f"systemctl stop meridian; ! {recover} 2>&1")
    phrase = re.search(r"""--confirm (["']).*?\1""", asked)
    assert phrase, asked
    survivor.shell(f"{recover} {phrase[0]}; systemctl start meridian")
    voters.update({slot: cloud.launch_voter(f"{EAST}-{slot}") for slot in [2, 3]})
    wait_for_voters(3)
    meridian("reconcile --waive --yes")
    publish_reaches_all("recovered")


def backup_is_restored_by_the_runbook() -> None:
    for voter in voters.values():
        voter.shell("systemctl stop meridian; cd /var/lib/meridian; mv $(ls --ignore=lost+found) $(mktemp -d -p lost+found)")
    voters[1].shell("set -a; . /etc/meridian/environment; meridian restore acme.backup --config /etc/meridian/node.json")
    for voter in voters.values():
        voter.shell("systemctl start meridian")
    wait_for_voters(3)
    serves(voters[3], "before the loss")
    meridian("reconcile --waive --yes")
    publish_reaches_all("restored")


DAYS: list[Callable[[], None]] = [
    render,
    first_boot_survives_failing_and_late_calls,
    first_publish_works_from_the_output_operate,
    missing_secret_is_told_and_awaited,
    full_learner_grows_its_group_and_pages,
    learners_and_edges_get_no_certificate_of_voters,
    drained_region_keeps_its_machines_and_stays_drained,
    scale_in_fails_no_read,
    lost_zone_pages_and_publishing_continues,
    voter_keeps_its_data_on_a_new_image_with_another_user_and_a_larger_disk,
    added_region_joins_running_voters,
    new_authority_signs_without_restarting_a_member,
    dead_edge_is_given_up,
    lost_majority_is_recovered_by_the_runbook,
    backup_is_restored_by_the_runbook,
]


def play(days: Sequence[Callable[[], None]]) -> None:
    for day in days:
        began = time.monotonic()
        try:
            day()
        except AssertionError:
            print(f"FAILED {day.__name__}")
            for machine in cloud.instances.values():
                lines = machine.log or (machine.root / "console").read_text().splitlines()
                print(f"== {machine.name}", *lines[-15:], sep="\n")
            raise
        print(f"{time.monotonic() - began:4.0f} s  {day.__name__}", flush=True)


if __name__ == "__main__":
    # Further arguments choose among the days after the first publish.
    play(DAYS[:3] + [day for day in DAYS[3:] if day.__name__.startswith(tuple(sys.argv[4:]) or "")])
