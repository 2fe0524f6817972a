"""The parts of the proof, in the order in which they run. Each shows something that no other part and no step of .ci/run does."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Part:
    name: str
    inputs: list[str]
    """What can affect the part: files, directories or globs. `!` takes files away from the patterns before it.
    A Python file brings along the modules that it imports from its directory."""
    recipe: str = ""
    """What follows `just`, if that is not the name."""
    evidence: str = ""
    """Matches a line that shows work done. Without such a line, `SKIPPED` counts for the whole part."""
    limit_s: int = 70 * 60

    @property
    def words(self) -> list[str]:
        return (self.recipe or self.name).split()


CRATES = ["Cargo.toml", "Cargo.lock", "node", "proto", "ratelimit", "replication", "!node/packaging", "!*/benches"]
PRODUCT = [*CRATES, "!*/tests", "!*tests.rs", "!*/examples"]
RUST_TESTS = [*CRATES, "!node/tests", "node/tests/*.rs", "node/tests/released", ".cargo"]
HARNESS = [*PRODUCT, "node/tests/harness.sh"]
CHAOS = [*HARNESS, "chaos/Cargo.toml", "chaos/src", "!chaos/src/*tests.rs"]
SDKS = ["node/tests/sdk/install.sh", *(f"node/tests/sdk/drivers/{language}" for language in ["go", "java", "python"])]
BENCH = [*PRODUCT, "chaos/baseline", "chaos/bench/loopback.sh"]
PACKAGING = [*HARNESS, "node/packaging/bootstrap.sh"]
DEB = [*CHAOS, "node/packaging/bootstrap.sh", "node/packaging/deb.sh", "node/packaging/debian", "node/packaging/systemd"]
IMAGE = ["node/packaging/Dockerfile*", "node/packaging/proof/images.sh", "node/packaging/proof/stand-ins"]
SIMULATION = [*CHAOS, "chaos/sim"]
SIMULATED_FAULTS = [*SIMULATION, "!chaos/sim/src/writes", "!chaos/sim/src/writes.rs"]

VERDICT = r"^PASS$"
# A benchmark prints each figure after a column of 68 characters.
ROW = r"^\S.{65}  +[0-9]"


def scenarios(*names: str) -> list[str]:
    return [*CHAOS, *(f"chaos/scenarios/{name}.toml" for name in names)]


def benchmark(script: str, options: str = "") -> Part:
    return Part(f"bench-{script}", [*BENCH, f"chaos/bench/{script}.py"], f"measure {script} {options}", evidence=ROW)


PARTS = [
    Part(
        "chaos-full",
        [*scenarios("full"), *SDKS, "chaos/scenarios/sdks/*.json", "node/tests/sdk/chaos*", "chaos/porcupine", "!chaos/*test*"],
        evidence=VERDICT,
    ),
    Part("rolling-restart", scenarios("rolling-restart")),
    Part("one-way", scenarios("one-way")),
    Part("power-loss", scenarios("power-loss"), "power-loss 100"),
    Part("chaos-stop", [*scenarios("stop"), "chaos/sdks.sh", "chaos/scenarios/sdks"]),
    Part("chaos-common-mode", scenarios("common-mode", "expired-certificates", "full-disks"), evidence=VERDICT),
    Part("chaos-rollouts", [*scenarios("rollouts"), *SDKS, "node/tests/sdk/guards.*"], evidence=VERDICT),
    Part(
        "chaos-upgrade",
        [*scenarios("upgrade"), "chaos/previous.sh", "node/tests/manual", "docs/tasks/*-cluster.md", "terraform/roll.sh"],
        evidence=VERDICT,
    ),
    Part("soak", [*BENCH, "chaos/bench/soak.py"], "soak 60"),
    Part("bench-failover", scenarios("failover-*")),
    benchmark("polls"),
    benchmark("evaluation"),
    benchmark("faults"),
    benchmark("hung"),
    benchmark("streams"),
    benchmark("serving", "--parts fetch,half,fan-out,idle,projects --plots docs/benchmarks"),
    benchmark("publish"),
    benchmark("large"),
    benchmark("distance"),
    benchmark("history"),
    benchmark("sizing"),
    benchmark("instructions"),
    benchmark("overload", "--report target/overload"),
    Part(
        "bench-agent",
        [
            *BENCH,
            "node/tests/harness.sh",
            "chaos/bench/agent.*",
            "chaos/bench/flagd_app.py",
            "chaos/scenarios/sdks/requirements.txt",
        ],
    ),
    Part("openapi", [*HARNESS, "node/tests/openapi", "docs/reference/openapi.json"], "openapi target/dist/meridian"),
    Part("unleash", [*HARNESS, "node/tests/unleash", "docs/guide/unleash.md"]),
    Part("packaging-install", [*DEB, "node/packaging/install*.sh", "terraform/roll.sh"], "deb packaging-install"),
    Part("image", [*PACKAGING, *IMAGE, "node/packaging/proof/image.sh"]),
    Part(
        "kubernetes",
        [
            *PACKAGING,
            *IMAGE,
            "node/packaging/proof",
            "node/packaging/chart",
            "docs/operations/kubernetes.md",
            "terraform/roll.sh",
        ],
    ),
    Part("release-steps", [*DEB, "node/packaging", "chaos/scenarios/ci.toml", ".github/workflows/release.yml"]),
    Part("terraform-upgrade", [*HARNESS, "terraform"], "terraform-upgrade target/dist/meridian"),
    Part("slow-disks", RUST_TESTS, "slow-disks target/dist/meridian"),
    # It is the last part that needs the programs, because it rewrites a page that they embed.
    Part("clients", [*HARNESS, "node/evaluation/examples", "node/tests/sdk", "node/tests/vendors"], evidence=r"^ok agreement "),
    # The remaining parts build the same sources in their own way.
    Part("guards-replay", [*PRODUCT, "node/control/src"]),
    Part("cargo-install", [*HARNESS, "node/packaging/proof/cargo_install.sh"]),
    Part("macos-check", [*PRODUCT, "node/packaging/macos.sh"]),
    Part("sim-soak", SIMULATED_FAULTS, "sim-soak --seeds 600"),
    Part("sim-crashes", SIMULATED_FAULTS, "sim-crashes --seeds 20"),
    Part("sim-writes", SIMULATION, "sim-writes --seeds 300"),
    Part("fuzz", [*PRODUCT, "chaos/fuzz"], "fuzz 45"),
    *(
        Part(
            f"flaky-{number}",
            [*RUST_TESTS, "chaos/*.rs", "chaos/*.toml", "chaos/fuzz/seeds", ".ci/suite.py"],
            "flaky 2",
            evidence=r"^run 1 of",
        )
        for number in range(1, 6)
    ),
]
