"""Checks the law of the module hosts after each step of a seed's story.

While a majority keeps its disks, any apply leaves the cluster all its data and its authority, and the last good configuration
brings it back. Usage: seeds.py DIRECTORY MERIDIAN TERRAFORM SEED [BUG]. check.sh starts it in namespaces that end with it.
"""

import copy
import itertools
import json
import os
import re
import shutil
import subprocess
import sys
import time
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from random import Random
from typing import Any

from story import BUGS, Bug, Step, Story, draw
from world import CLIENT, Outcome, World, inputs, run

SECRETS = ["ca.pem", "ca-key.pem", "operator-token"]
FORCE = "-replace=module.cluster.terraform_data.cluster"
TWIN = "10.0.1.3"
WRONG_LISTS = {
    "operator locked out": {"grpc": {"allow": [CLIENT]}},
    "peers locked out": {"peer": {"deny": ["10.0.0.0/8"]}},
    "tunnel locked out": {"grpc": {"deny": ["127.0.0.1", "10.0.0.1"]}},
}


class Breach(Exception):
    pass


def require(condition: object, breach: str) -> None:
    if not condition:
        raise Breach(breach)


@dataclass
class Machine:
    region: str
    role: str = "voter"


@dataclass
class Declared:
    """What main.tf reads."""

    is_rack: bool
    is_restricted: bool
    machines: dict[str, Machine] = field(default_factory=lambda: {region: Machine(region) for region in "abc"})
    image: int = 0
    package: str = "first"
    streams: int = 1000
    public_name: str = "flags.test"
    generation: int = 1
    network: dict[str, dict[str, list[str]]] = field(default_factory=dict)


class Life:
    def __init__(self, world: World, story: Story, seed: int) -> None:
        self.world = world
        self.story = story
        self.random = Random(seed)
        self.serials = itertools.count(1)
        self.good = Declared(story.is_rack, story.is_restricted)
        self.store = world.work / "store"
        self.foreign = world.work / "foreign"
        self.copies: list[Path] = []
        self.replaced: list[dict[str, str]] = []
        self.projects: set[str] = set()
        self.servers: set[str] = set()
        self.addresses: dict[str, str] = {}
        self.drained: str | None = None

    # --- The operator ---

    def found(self) -> None:
        world = self.world
        world.make_secrets(self.foreign)
        world.make_secrets(self.store)
        world.install_module(self.story.has_bastion)
        if self.random.random() < 0.3:
            copy_secrets(self.store, world.directory)
            self.apply(self.good, stop="SIGINT", patience=self.random.randint(1, 3))
        copy_secrets(self.store, world.directory)
        require(self.apply(self.good).passed, "the first apply fails")
        self.check_cluster()

    def live(self, step: Step) -> None:
        self.suffer(step.fault)
        declared = copy.deepcopy(self.good)
        for change in step.changes:
            self.change(declared, change)
        is_wrong = self.mistake(declared, step.mistake)
        if "secrets" in step.changes:
            outcome = self.replace_secrets(declared, step)
        else:
            self.change_runner(declared, step.directory)
            outcome = self.apply(declared, stop=step.signal, patience=step.patience)
            self.check_authority()
        require(outcome.passed or outcome.was_interrupted or is_wrong, "a good configuration fails")
        if is_wrong:
            require(not outcome.passed, "a wrong configuration passes")
            self.check_mistake_is_confined(declared)
        # Only the removal of a node drains it.
        if (
            not outcome.passed
            and declared.machines == self.good.machines
            and declared.image == self.good.image
            and step.fault != "lost machine"
        ):
            self.check_no_drain_is_left()
        if outcome.passed or not (is_wrong or step.reverts):
            self.good = declared
        if not outcome.passed:
            copy_secrets(self.store, self.world.directory)
            # The plan cannot know of an apply that was killed before it has stored anything.
            options = [FORCE] if step.signal == "SIGKILL" and not outcome.has_stored else []
            require(self.apply(self.good, *options).passed, "a good configuration fails after an unfinished apply")
        self.check_cluster()
        if "secrets" in step.changes:
            former = self.world.meridian(self.foreign, list(self.addresses.values()), "whoami", "--deadline=3s")
            require(not former, "the cluster accepts the former secrets")
        self.check_command()
        if self.drained:
            require(self.meridian("undrain", "--region", self.drained), "the drain does not end")
            self.drained = None
        if step.slip == "replaced secrets" and self.replaced:
            self.offer_replaced_secrets()
        elif step.slip == "renamed module" and not self.story.is_rack:
            self.rename_module()
        elif step.slip == "twin":
            self.declare_twin()
        elif step.slip == "stranded edge":
            self.move_away_from_edge()

    def suffer(self, fault: str | None) -> None:
        name = self.random.choice(sorted(self.addresses))
        address = self.addresses[name]
        if fault == "lost machine":
            self.world.destroy(address)
            self.good.machines[f"m{next(self.serials)}"] = self.good.machines.pop(name)
        elif fault == "lost disk":
            self.world.install_again(address)
        elif fault == "stopped nodes":
            for name in self.random.sample(sorted(self.addresses), self.random.randint(1, 3)):
                self.world.on(self.addresses[name], "systemctl stop")
        elif fault == "edited file":
            self.world.on(address, "sed -i 's/streams = [0-9]*/streams = 1/' /etc/meridian/node.toml && systemctl reload")
        elif fault == "drained region":
            self.drained = self.random.choice("abc")
            require(self.meridian("drain", "--region", self.drained), "the drain fails")

    def change(self, declared: Declared, change: str) -> None:
        machines = declared.machines
        extra = {machine.region: name for name, machine in machines.items() if machine.region in "de"}
        if change == "image":
            declared.image = next(self.serials)
        elif change == "names":
            declared.machines = {f"m{next(self.serials)}": machine for machine in machines.values()}
        elif change == "learner" and extra:
            declared.machines = {name: machine for name, machine in machines.items() if machine.region not in extra}
        elif change == "learner":
            machines[f"m{next(self.serials)}"] = Machine("d", "learner")
        elif change == "voters" and "e" in extra:
            del machines[extra["e"]]
            machines[extra["d"]].role = "learner"
        elif change == "voters":
            machines.update({extra.get(region, f"m{next(self.serials)}"): Machine(region) for region in "de"})
        elif change == "certificate":
            declared.public_name = f"flags-{next(self.serials)}.test"
        elif change == "setting":
            declared.streams += 1
        elif change == "restriction":
            declared.is_restricted = not declared.is_restricted
        elif change == "package":
            declared.package = "second" if declared.package == "first" else "first"
        elif change == "secrets":
            declared.generation += 1

    def mistake(self, declared: Declared, mistake: str | None) -> bool:
        if mistake == "operator locked out" and self.story.has_bastion:
            mistake = "tunnel locked out"
        if mistake == "broken package":
            declared.package = "broken"
        elif mistake:
            declared.network = WRONG_LISTS[mistake]
        return mistake is not None

    def change_runner(self, declared: Declared, kind: str) -> None:
        """Leaves the runner with the right secrets, after an apply with the wrong ones has been refused."""
        directory = self.world.directory
        if kind != "kept":
            shutil.rmtree(directory)
        if kind == "old":
            shutil.copytree(self.random.choice(self.copies), directory)
        elif kind in ("foreign", "only secrets"):
            copy_secrets(self.foreign if kind == "foreign" else self.store, directory)
        if directory.exists() and read_secrets(directory) == read_secrets(self.store):
            return
        outcome = self.apply(declared)
        require(not outcome.passed and "secret store" in outcome.text, "an apply without the secrets does not ask for them")
        require("Creating..." not in outcome.text, "the plan passes without the secrets")
        self.check_authority()
        copy_secrets(self.store, directory)

    def replace_secrets(self, declared: Declared, step: Step) -> Outcome:
        copy_secrets(self.store, self.foreign)
        names = self.random.choice([SECRETS, SECRETS[:2], SECRETS[2:]])
        self.replaced.append({name: (self.store / name).read_text() for name in names})
        new = self.world.work / "new"
        self.world.make_secrets(new)
        for name in names:
            shutil.copy(new / name, self.store)
        copy_secrets(self.store, self.world.directory)
        return self.apply(declared, stop=step.signal, patience=step.patience)

    def offer_replaced_secrets(self) -> None:
        for name, text in self.random.choice(self.replaced).items():
            (self.world.directory / name).write_text(text)
        outcome = self.apply(replace(self.good, generation=self.good.generation + 1))
        require(not outcome.passed and "has given up" in outcome.text, "the cluster takes replaced secrets again")
        self.apply_after_refusal()

    def rename_module(self) -> None:
        """Without a `moved` block and with new machines, so that only the former machines point to the cluster."""
        self.change(self.good, self.random.choice(["image", "names"]))
        self.world.rename_module("cluster", "renamed")
        # The second apply has a state without the former block.
        for _ in range(2):
            copy_secrets(self.store, self.world.directory)
            outcome = self.apply(self.good)
            require(not outcome.passed and "name them in former_addresses" in outcome.text, "a renamed module founds a cluster")
        self.world.rename_module("renamed", "cluster")
        with inputs(f"former_addresses = {json.dumps(list(self.addresses.values()))}"):
            self.apply_after_refusal()

    def declare_twin(self) -> None:
        """Names the machine of a second cluster with the same name and secrets."""
        world = self.world
        layout = ["allow_regional_loss = true", f'regions = {{ a = {{ voters = ["{TWIN}"] }} }}']
        layout.append(f'machine_ids = {{ "{TWIN}" = "twin" }}')
        with inputs(*layout):
            twin = shutil.copytree(world.root, world.work / f"twin-{next(self.serials)}")
        (twin / "terraform.tfstate").unlink()
        copy_secrets(self.store, twin / "cluster")
        require(world.terraform(f"-chdir={twin}", "apply", "-auto-approve").passed, "the twin is not founded")
        with inputs(*layout, "former_addresses = []"):
            outcome = self.apply(self.good)
        require(not outcome.passed and "cluster of the last apply" in outcome.text, "the state goes over to a twin")
        require("run: terraform state rm 'module.cluster'" in outcome.text, "the refusal names no way to give the cluster up")
        self.apply_after_refusal()
        world.install_again(TWIN)

    def move_away_from_edge(self) -> None:
        """Replaces all machines while an edge knows only those, and then follows the advice of the refusal."""
        world = self.world
        number = next(self.serials)
        run(world.directory / "meridian", "init", world.directory, f"--add={number}=a/a@{CLIENT}", "--role=edge", "--no-compare")
        edge = Path(shutil.move(world.directory / f"edge-{number}", world.work))
        token = run(world.directory / "meridian", "operator", "create", edge.name, "--role=edge", "--deadline=60s")
        (edge / "edge-token").write_text(token)
        former = list(self.addresses.values())
        self.change(self.good, "image")
        with world.edge(edge, former):
            self.await_edge()
            outcome = self.apply(self.good)
        require(
            not outcome.passed and re.search(f"edge [^,]* in a has only https://{former[0]}", outcome.text),
            "a move strands an edge",
        )
        with world.edge(edge, former + re.findall(r'"https://([0-9.]+):7400"', outcome.text)):
            self.await_edge()
            self.apply_after_refusal()
            self.await_edge()

    def await_edge(self) -> None:
        deadline = time.monotonic() + 60
        while not any(edge["silent_ms"] is None for edge in self.meridian("status").get("edges", [])):
            require(time.monotonic() < deadline, "the edge is not connected")
            time.sleep(1)

    def apply_after_refusal(self) -> None:
        copy_secrets(self.store, self.world.directory)
        require(self.apply(self.good).passed, "a good configuration fails after a refusal")
        self.check_cluster()

    def apply(self, declared: Declared, *options: str, stop: str | None = None, patience: int = 0) -> Outcome:
        Path("declared.json").write_text(json.dumps(asdict(declared)))
        outcome = self.world.terraform("apply", "-auto-approve", *options, stop=stop, patience=patience)
        if not self.story.is_rack:
            self.follow_cloud()
        return outcome

    def meridian(self, *arguments: str) -> Any:
        return self.world.meridian(self.store, list(self.addresses.values()), *arguments, "--deadline=60s")

    # --- The law ---

    def follow_cloud(self) -> None:
        """Destroys the machines that Terraform has destroyed."""
        servers = self.world.servers()
        alive = set(self.world.alive()) - {CLIENT}
        doomed = self.servers - servers
        self.servers = servers
        for address in sorted(alive) if doomed & alive else []:
            if not self.world.runs_node(address):
                continue
            status = self.world.meridian(self.store, [address], "status", "--deadline=3s") or {"nodes": []}
            if any(node["is_leader"] and address_of(node) == address for node in status["nodes"]):
                members = doomed & {address_of(node) for node in status["nodes"]}
                require(not members, f"Terraform has destroyed a member: {members}")
        for address in doomed:
            self.world.destroy(address)

    def check_command(self) -> None:
        """The operator's command changes the cluster, unless the operator names another cluster or a weaker token."""
        command = self.world.directory / "meridian"
        change = ["env", "create", f"{min(self.projects)}/e{next(self.serials)}"]
        elsewhere = f"https://{CLIENT}:7400"
        run(self.world.program, "context", "set", "other", f"--endpoints={elsewhere}", "--token=other")
        reader = run(command, "operator", "create", f"r{next(self.serials)}", "--role=reader", "--deadline=60s").strip()
        for words in [
            [f"MERIDIAN_ENDPOINTS={elsewhere}", str(command), *change],
            ["MERIDIAN_CONTEXT=other", str(command), *change],
            [f"MERIDIAN_TOKEN={reader}", str(command), *change],
            [str(command), "--context", "other", *change, "--deadline=1s"],
            [str(command), *change, "--context=other", "--deadline=1s"],
        ]:
            require(
                subprocess.run(["env", *words], check=False).returncode, f"the command overrides the operator's choice: {words}"
            )
        authority = self.world.directory / "ca.pem"
        for options in [["--endpoints", f"http://{CLIENT}:7400"], [f"--endpoints={elsewhere}", f"--ca={authority}"]]:
            said = subprocess.run([command, "whoami", *options], check=False, capture_output=True, text=True).stderr
            require("--endpoints names" in said, f"the command offers its token to another cluster: {options}")
        own = f"https://{min(self.addresses.values())}:7400"
        run(command, "context", "set", "reader", f"--endpoints={own}", f"--token={reader}")
        for context in ["other", "reader"]:
            run(self.world.program, "context", "use", context)
            require(subprocess.run([command, *change], check=False).returncode, f"the command ignores the context {context}")
        if not self.story.has_bastion:
            require("reader" in run(command, "whoami", "--deadline=60s"), "the command refuses a context of its own cluster")
        run("env", f"MERIDIAN_ENDPOINTS=a={own}", command, *change, "--deadline=60s")
        run(command, "context", "use", "--none")
        run(command, "whoami", "--deadline=60s")

    def check_authority(self) -> None:
        for address in self.addresses.values():
            trusted = self.world.file(address, "etc/meridian/ca.pem")
            require(trusted in ("", (self.store / "ca.pem").read_text()), f"{address} has another authority")

    def check_no_drain_is_left(self) -> None:
        status = self.world.meridian(self.store, list(self.addresses.values()), "status", "--deadline=5s") or {}
        drained = {node["region"] for node in status.get("nodes", []) if node["service"] in ("draining", "drained")}
        require(drained <= {self.drained}, f"an unfinished roll leaves {drained} drained")

    def check_mistake_is_confined(self, declared: Declared) -> None:
        if declared.network:
            files = [self.world.file(address, "etc/meridian/node.toml") for address in self.world.alive()]
            wrong = [file for file in files if 'deny = ["' in file or (f'"{CLIENT}"' in file and "10.0.0.0/24" not in file)]
            require(len(wrong) <= 1, f"a wrong list has reached {len(wrong)} nodes")

    def check_cluster(self) -> None:
        world = self.world
        self.addresses = world.state()["outputs"]["addresses"]["value"]
        self.check_authority()
        require(read_secrets(world.directory) == read_secrets(self.store), "an apply has changed the secrets")
        project = f"p{next(self.serials)}"
        require(self.meridian("project", "create", project), "the cluster takes no change")
        status = self.meridian("status", "--wait=healthy")
        require(status, "the cluster is not healthy")
        kept = {project["name"] for project in self.meridian("project", "list")["projects"]}
        require(self.projects <= kept, f"the cluster has lost {self.projects - kept}")
        self.projects.add(project)

        members = {address_of(node): Machine(node["region"], node["role"]) for node in status["nodes"]}
        require(members == {self.addresses[name]: it for name, it in self.good.machines.items()}, f"the members are {members}")
        for node in status["nodes"]:
            address = address_of(node)
            file = world.file(address, "etc/meridian/node.toml")
            require((node["service"] == "serving") != (node["region"] == self.drained), f"{address} is {node['service']}")
            require(f"streams = {self.good.streams} " in file, f"{address} lacks a setting")
            require(('allow = ["' in file) == self.good.is_restricted, f"{address} has other lists")

        _, key, token = read_secrets(self.store)
        state = json.dumps(world.state())
        require(token.strip() not in state and key.splitlines()[2] not in state, "the state has a secret")
        require(world.terraform("plan", "-detailed-exitcode").passed, "a second plan has changes")
        self.copies.append(shutil.copytree(world.directory, world.work / f"copy-{len(self.copies)}"))


def address_of(node: Any) -> str:
    return str(node["peer_address"]).removesuffix(":7401")


def read_secrets(directory: Path) -> list[str]:
    return [(directory / name).read_text() for name in SECRETS]


def copy_secrets(source: Path, directory: Path) -> None:
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir()
    for name in SECRETS:
        shutil.copy(source / name, directory)


def check_seed(world: World, seed: int) -> None:
    story = draw(seed)
    print(f"== seed {seed}: {story}")
    life = Life(world, story, seed)
    life.found()
    for step in story.steps:
        print(f"== {step}")
        life.live(step)


def check_bug(world: World, first_seed: int, bug: Bug) -> None:
    seed = next(seed for seed in itertools.count(first_seed) if bug.is_reached(draw(seed), draw(seed).steps[0]))
    life = Life(world, draw(seed), seed)
    life.found()
    file = world.work / "terraform/modules/hosts" / bug.file
    require(bug.right in file.read_text(), f"{bug.file} has no place for the bug")
    file.write_text(file.read_text().replace(bug.right, bug.wrong))
    try:
        life.live(life.story.steps[0])
    except Breach as breach:
        print(f"== seed {seed} notices the bug: {breach}")
        require(bug.breach in str(breach), "the test fails for another reason")
    else:
        raise Breach(f"seed {seed} does not notice the bug")


def main() -> None:
    if os.getpid() != 1:
        sys.exit("this script changes the network: start it with `terraform/check.sh MERIDIAN seeds`")
    work, program, terraform, seed, *bug = sys.argv[1:]
    world = World(Path(work), Path(program), Path(terraform))
    if bug:
        check_bug(world, int(seed), BUGS[bug[0]])
    else:
        check_seed(world, int(seed))


if __name__ == "__main__":
    main()
