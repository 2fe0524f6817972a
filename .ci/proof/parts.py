"""The long checks: each name with what follows `just` to run it."""

# A release candidate must pass these. The short ones come first, because a fix restarts the proof. docs/releasing.md has their times.
GATE = {
    "image": "image",
    "packaging-install": "deb packaging-install",
    "chaos-stop": "sdk-scenario stop",
    "chaos-upgrade": "chaos-upgrade",
    "chaos-random": "sdk-scenario random",
    # .github/workflows/ci.yml runs the other parts of .ci/run on the candidate.
    "ci-clients": "ci clients",
    "ci-default": "ci default",
}

# .github/workflows/weekly.yml runs these. They hold up no release, so their results are not recorded.
WEEKLY = {
    "chaos-production": "chaos-production",
    "clients": "clients",
    "laws": "laws",
    "rolling-restart": "rolling-restart",
    "one-way": "one-way",
    "power-loss": "power-loss 100",
    "chaos-common-mode": "chaos-common-mode",
    "chaos-rollouts": "chaos-rollouts",
    **{f"chaos-outage-{seed}": f"sdk-scenario outage --seed {seed} --report target/chaos/outage-{seed}" for seed in (1, 2, 3)},
    "outage-far": "scenario outage-far",
    "slow-disks": "slow-disks target/dist/meridian",
    "soak": "soak 60",
    "bench-uptime": "measure uptime",
    "sim-soak": "sim-soak --seeds 600",
    "sim-liveness": "sim-soak --liveness --seeds 300",
    "sim-crashes": "sim-crashes --seeds 20",
    "sim-writes": "sim-soak --writes --seeds 300",
    "mutants-flags": "mutants flags",
    "mutants-writes": "mutants writes",
    "fuzz": "fuzz 45",
    "guards-replay": "guards-replay",
    **{f"flaky-{number}": "flaky 2" for number in range(1, 6)},
    "openapi": "suite openapi target/dist/meridian",
    "unleash": "unleash",
    "kubernetes": "kubernetes",
    "release-steps": "release-steps",
    "terraform-upgrade": "terraform-upgrade target/dist/meridian",
    "terraform-runbook": "terraform-runbook",
    "terraform-hosts": "terraform-hosts",
    "terraform-seeds": "terraform-seeds",
    "cargo-install": "cargo-install",
    "macos-check": "macos-check",
    "bench-agent": "bench-agent",
    "bench-failover": "bench-failover",
    "bench-overload": "measure overload --report target/overload",
    "bench-serving": "measure serving --parts fetch,half,fan-out,idle,projects --plots docs/benchmarks",
    "bench-polls": "measure polls",
    "bench-evaluation": "measure evaluation",
    "bench-faults": "measure faults",
    "bench-hung": "measure hung",
    "bench-streams": "measure streams",
    "bench-publish": "measure publish",
    "bench-leader-loss": "measure failover",
    "bench-everyday": "measure everyday",
    "bench-one-flag": "measure one_flag",
    "bench-large": "measure large",
    "bench-distance": "measure distance",
    "bench-history": "measure history",
    "bench-sizing": "measure sizing",
    "bench-instructions": "measure instructions",
}

# Any other skip keeps a part from passing. The results name these too.
EXCUSED_SKIPS = {
    # The gate runs as root, and has no user's projects.
    "ci-default": "root reads it all the same|does not name a directory of projects",
}

# A part that takes longer has failed. The longest ones run for an hour.
LIMIT_S = 70 * 60
# These hold results and measurements, so they are not among the sources. The rest of the manual is embedded or tested.
OUTPUTS = ("docs/proof/", "docs/benchmarks/", "docs/performance.md", "docs/reference/tested-clients.md")
