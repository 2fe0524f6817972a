"""Applies the three-region example with the real provider against moto: plans.py DIRECTORY [COMMIT].

With a commit, it applies the modules of that release and upgrades them.
check.sh starts it in a network namespace that has only loopback. The CDN is left out, because moto has no cache policies.
"""

import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import stand_in
from resolver import wrong_answers

SOURCE, WORK = Path(__file__).resolve().parents[1], Path(sys.argv[1])
EXAMPLE = WORK / "examples/aws-three-regions"
DESTRUCTIVE = {"delete", "replace"}
APPLY = "apply -auto-approve -refresh=false"
DESTROY = f"{APPLY} -destroy"
BOOT = [
    "aws_iam_role_policy.node",
    "aws_route_table_association.nodes",
    "aws_ssm_parameter.authorities",
    "aws_vpc_endpoint.service",
    "aws_vpc_security_group_egress_rule.endpoints",
    "aws_vpc_security_group_ingress_rule.endpoints",
    "aws_vpc_security_group_ingress_rule.peers",
]
# The order that AWS needs, and that no reference gives. moto accepts any order.
NEEDS = {
    "aws_autoscaling_group.voter": BOOT,
    "aws_autoscaling_group.reader": BOOT,
    "aws_lb.this": ["aws_internet_gateway.this"],
    "aws_vpc_endpoint.service": ["aws_ec2_subnet_cidr_reservation.voters"],
}
BEGAN = time.monotonic()


def run(command: str) -> str:
    return subprocess.check_output(command.split(), cwd=EXAMPLE, text=True)


def terraform(command: str, variables: dict[str, Any], refused: bool = False) -> dict[str, str]:
    """Returns the planned action for each resource that changes, or the details of each error by its summary."""
    file = WORK / f"{os.getpid()}.tfvars.json"
    file.write_text(json.dumps(variables))
    arguments = ["terraform", *command.split(), f"-var-file={file}", "-json", "-input=false", "-parallelism=200"]
    done = subprocess.run(arguments, cwd=EXAMPLE, stdout=subprocess.PIPE, text=True, check=False)
    messages = [json.loads(line) for line in done.stdout.splitlines()]
    errors = {it["@message"]: it["diagnostic"]["detail"] for it in messages if it["@level"] == "error" and "diagnostic" in it}
    assert bool(done.returncode) == refused, f"{command} ended with {done.returncode}: {json.dumps(errors, indent=1)}"
    return errors or {
        it["change"]["resource"]["addr"]: it["change"]["action"] for it in messages if it["type"] == "planned_change"
    }


def expect_none(what: str, found: object) -> None:
    assert not found, f"not true: {what}: {found}"
    print(f"{time.monotonic() - BEGAN:4.0f} s  {what}", flush=True)


def destroyed(changes: dict[str, str]) -> list[str]:
    return [address for address, action in changes.items() if action in DESTRUCTIVE]


def lost_in_upgrade(changes: dict[str, str]) -> list[str]:
    """Leaves out the listener of 0.7.0 that carried no client."""
    return [it for it in destroyed(changes) if not it.endswith(".aws_lb_listener.ready")]


def instances() -> list[tuple[str, dict[str, Any]]]:
    resources = [it for it in json.loads(run("terraform state pull"))["resources"] if it["mode"] == "managed"]
    return [(f"{it['type']}.{it['name']}", instance) for it in resources for instance in it["instances"]]


def is_untagged(instance: dict[str, Any]) -> bool:
    return "tags" in instance["attributes"] and "Team" not in (instance["attributes"]["tags"] or {})


def not_awaited(name: str, instance: dict[str, Any]) -> list[str]:
    return [need for need in NEEDS.get(name, []) if not any(it.endswith(need) for it in instance.get("dependencies", []))]


def attributes(state: list[tuple[str, dict[str, Any]]], resource: str) -> list[dict[str, Any]]:
    return [instance["attributes"] for name, instance in state if name == resource]


def uncovered_regions(state: list[tuple[str, dict[str, Any]]]) -> set[str]:
    endpoints = run("terraform output -raw agent_endpoints").split(",")
    balancers = {it["dns_name"]: it["arn"] for it in attributes(state, "aws_lb.this")}
    targets = {it["name"]: balancers[it["alias"][0]["name"]] for it in attributes(state, "aws_route53_record.own_name")}
    names = {it["arn"]: it["domain_name"] for it in attributes(state, "aws_acm_certificate.own_name")}
    shown = {it["listener_arn"]: names[it["certificate_arn"]] for it in attributes(state, "aws_lb_listener_certificate.own_name")}

    def is_covered(region: str) -> bool:
        name = f"{region}.flags.example.com"
        listeners = [it["arn"] for it in attributes(state, "aws_lb_listener.this") if it["load_balancer_arn"] == targets[name]]
        has_certificate = [shown.get(listener) for listener in listeners] == [name, name]
        return has_certificate and region in targets[name] and f"{region}=https://{name}:443" in endpoints

    return {region for region in stand_in.REGIONS if not is_covered(region)}


def use_current_modules() -> None:
    shutil.rmtree(WORK / "modules", ignore_errors=True)
    shutil.copytree(SOURCE / "modules", WORK / "modules")
    for name in ["main.tf", "variables.tf", "outputs.tf"]:
        shutil.copy(SOURCE / "examples/aws-three-regions" / name, EXAMPLE)
    run("terraform get")


def plans(plain: dict[str, Any], optional: dict[str, Any]) -> None:
    use_current_modules()
    terraform(APPLY, optional)
    state = instances()
    expect_none("with every option on, every resource has the tags", {name for name, it in state if is_untagged(it)})
    expect_none("resources wait for what they need", {(name, need) for name, it in state for need in not_awaited(name, it)})
    expect_none("DNS leads to the nearest current region, or else to a ready one", wrong_answers(state))
    expect_none("each region's name leads to listeners that have its certificate", uncovered_regions(state))
    # The provider sleeps for half a minute after it changes a load balancer, so the two futures of a rehearsal run side by side.
    with stand_in.in_a_copy(end_rehearsal, optional):
        keep_rehearsal(plain | {"may_be_destroyed": False})


def end_rehearsal(variables: dict[str, Any]) -> None:
    expect_none("with every option on, a second plan changes nothing", terraform("plan", variables))
    terraform(DESTROY, variables)
    expect_none("destroy leaves no resource and no disk", instances() + stand_in.volumes())


def keep_rehearsal(kept: dict[str, Any]) -> None:
    disks = set(stand_in.volumes())
    lost = [it for it in destroyed(terraform(APPLY, kept)) if ".voter[" in it] + list(disks ^ set(stand_in.volumes()))
    expect_none("switching may_be_destroyed and the options off keeps the voters and their disks", lost)
    expect_none("with every option off again, a second plan changes nothing", terraform("plan", kept))

    wrong = json.loads(json.dumps(kept | {"cluster_id": "other"}).replace("secret:acme-join", "secret:missing"))
    errors = str(terraform("plan -refresh=false -target=module.eu_west_1", wrong, refused=True))
    unsaid = [text for text in ["keeps_machine", "secret:missing"] if text not in errors]
    expect_none("a missing secret, and a plan that replaces voters, are refused", unsaid)


def upgrade(release: str, plain: dict[str, Any], optional: dict[str, Any]) -> None:
    released = subprocess.run(["git", "archive", f"{release}:terraform"], cwd=SOURCE.parent, capture_output=True, check=False)
    if released.returncode:
        print(f"SKIPPED the upgrade of the released modules: this checkout lacks the commit {release}")
        return
    subprocess.run(["tar", "--extract", "--exclude=tests"], cwd=WORK, input=released.stdout, check=True)
    run("terraform get")
    terraform(APPLY, plain)
    use_current_modules()
    changes = terraform("plan -refresh=false", plain)
    touched = [it for it in changes if "aws_acm_certificate" in it or "aws_lb_listener.this" in it] + lost_in_upgrade(changes)
    expect_none("without regional names, the upgrade destroys nothing, and listeners keep their certificates", touched)
    kept = optional | {"may_be_destroyed": False}
    lost = lost_in_upgrade(terraform(APPLY, kept))
    expect_none(f"the upgrade of a kept rehearsal of {release}, with all options, destroys nothing", lost)
    expect_none("a second plan changes nothing", terraform("plan", kept))
    expect_none("DNS leads to the nearest current region, or else to a ready one", wrong_answers(instances()))

    # The steps of the runbook.
    run("terraform state rm " + " ".join(it for it in run("terraform state list").split() if ".keeps_" in it))
    terraform(APPLY, optional)
    terraform(DESTROY, optional)
    expect_none("destroy leaves no disk", stand_in.volumes())


def prepare() -> tuple[dict[str, Any], dict[str, Any]]:
    """Starts moto. Returns the example's variables with every option off, and with every option on."""
    EXAMPLE.mkdir(parents=True)
    run("ip link set lo up")
    (WORK / "hosts").write_text("127.0.0.1 localhost 123456789012.localhost\n")
    run(f"mount --bind {WORK}/hosts /etc/hosts")
    for name in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
        del os.environ[name]
    plain: dict[str, Any] = stand_in.start() | {
        "may_be_destroyed": True,
        "separate_learners": False,
        "regional_names": False,
        "tags": {},
        "oncall_endpoints": [],
    }
    east = plain["regions"]["us-east-1"]
    optional = plain | {
        "separate_learners": True,
        "regional_names": True,
        "tags": {"Team": "platform"},
        "operator_networks": ["10.200.0.0/16"],
        "oncall_endpoints": ["https://pager.example.com/acme"],
        "backup_bucket": {"name": "acme-vault", "region": "eu-west-1"},
        "permissions_boundary_arn": "arn:aws:iam::123456789012:policy/boundary",
        "regions": plain["regions"] | {"us-east-1": east | {"edges": {"token_secret_arn": east["join_token_secret_arn"]}}},
    }
    # Remote state is also faster, because Terraform rewrites a local one after every resource.
    for name in ["terraform.tfvars", "backend.tf"]:
        shutil.copy(SOURCE / f"examples/aws-three-regions/{name}.example", EXAMPLE / name)
    run("terraform init -input=false")
    return plain, optional


def main() -> None:
    plain, optional = prepare()
    if len(sys.argv) > 2:
        upgrade(sys.argv[2], plain, optional)
    else:
        plans(plain, optional)


if __name__ == "__main__":
    main()
