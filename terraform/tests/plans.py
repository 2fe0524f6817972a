"""Applies the three-region example with the real provider against moto: plans.py DIRECTORY plans|upgrade.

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

RELEASE = "31027b3"
SOURCE, WORK = Path(__file__).resolve().parents[1], Path(sys.argv[1])
EXAMPLE = WORK / "examples/aws-three-regions"
DESTRUCTIVE = {"delete", "replace"}
APPLY = "apply -auto-approve -refresh=false"
BEGAN = time.monotonic()


def run(command: str) -> str:
    return subprocess.check_output(command.split(), cwd=EXAMPLE, text=True)


def terraform(command: str, variables: dict[str, Any], refused: bool = False) -> dict[str, str]:
    """Returns the planned action for each resource that changes, or the details of each error by its summary."""
    (EXAMPLE / "test.auto.tfvars.json").write_text(json.dumps(variables))
    arguments = ["terraform", *command.split(), "-json", "-input=false", "-parallelism=200"]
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


def untagged() -> list[str]:
    resources = [it for it in json.loads(run("terraform state pull"))["resources"] if it["mode"] == "managed"]
    instances = [(f"{it['type']}.{it['name']}", instance["attributes"]) for it in resources for instance in it["instances"]]
    return sorted({name for name, values in instances if "tags" in values and "Team" not in (values["tags"] or {})})


def use_current_modules() -> None:
    shutil.rmtree(WORK / "modules", ignore_errors=True)
    shutil.copytree(SOURCE / "modules", WORK / "modules")
    for name in ["main.tf", "variables.tf", "outputs.tf"]:
        shutil.copy(SOURCE / "examples/aws-three-regions" / name, EXAMPLE)
    run("terraform get")


def plans(plain: dict[str, Any], optional: dict[str, Any]) -> None:
    use_current_modules()
    terraform(APPLY, optional)
    expect_none("with every option on, every resource has the tags", untagged())

    wrong = json.loads(json.dumps(optional | {"cluster_id": "other"}).replace("secret:acme-join", "secret:missing"))
    errors = str(terraform("plan -refresh=false -target=module.eu_west_1", wrong, refused=True))
    unsaid = [text for text in ["keeps_machine", "secret:missing"] if text not in errors]
    expect_none("a missing secret, and a plan that replaces voters, are refused", unsaid)

    kept = plain | {"may_be_destroyed": False}
    expect_none("switching the options off keeps the voters", [it for it in destroyed(terraform(APPLY, kept)) if ".voter[" in it])
    expect_none("a second plan changes nothing", terraform("plan", kept))


def upgrade(plain: dict[str, Any], optional: dict[str, Any]) -> None:
    released = subprocess.run(["git", "archive", f"{RELEASE}:terraform"], cwd=SOURCE.parent, capture_output=True, check=False)
    if released.returncode:
        print(f"SKIPPED the upgrade of the released modules: this checkout lacks the commit {RELEASE}")
        return
    subprocess.run(["tar", "--extract", "--exclude=tests"], cwd=WORK, input=released.stdout, check=True)
    run("terraform get")
    terraform(APPLY, plain)
    use_current_modules()
    rehearsal = optional | {"may_be_destroyed": True}
    expect_none("the upgrade, with every option on, destroys nothing", destroyed(terraform(APPLY, rehearsal)))
    expect_none("a second plan changes nothing", terraform("plan", rehearsal))
    terraform("destroy -auto-approve -refresh=false", rehearsal)
    expect_none("destroy leaves no disk", stand_in.volumes())


def main() -> None:
    EXAMPLE.mkdir(parents=True)
    run("ip link set lo up")
    for name in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
        del os.environ[name]
    plain: dict[str, Any] = stand_in.start() | {
        "may_be_destroyed": True,
        "separate_learners": False,
        "tags": {},
        "oncall_endpoints": [],
    }
    east = plain["regions"]["us-east-1"]
    optional = plain | {
        "may_be_destroyed": False,
        "separate_learners": True,
        "tags": {"Team": "platform"},
        "operator_networks": ["10.200.0.0/16"],
        "oncall_endpoints": ["https://pager.example.com/acme"],
        "permissions_boundary_arn": "arn:aws:iam::123456789012:policy/boundary",
        "regions": plain["regions"] | {"us-east-1": east | {"edges": {"token_secret_arn": east["join_token_secret_arn"]}}},
    }
    # Remote state is also faster, because Terraform rewrites a local one after every resource.
    for name in ["terraform.tfvars", "backend.tf"]:
        shutil.copy(SOURCE / f"examples/aws-three-regions/{name}.example", EXAMPLE / name)
    run("terraform init -input=false")
    {"plans": plans, "upgrade": upgrade}[sys.argv[2]](plain, optional)


if __name__ == "__main__":
    main()
