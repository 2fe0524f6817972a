# Runs the long checks that are not in a release's gate. .ci/proof/parts.py has their commands, and `just proof NAME` repeats one.
name: weekly
on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  parts:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    # The checks of the packages need Debian 12. The faults need root, namespaces and new loop devices.
    container:
      image: rust:1.95-bookworm
      options: --init --privileged
      volumes: ["/dev:/dev"]
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        # The parts of a job share a build.
        include:
          - name: faults
            parts: rolling-restart one-way power-loss chaos-common-mode chaos-rollouts slow-disks
          - name: outages
            parts: chaos-outage-1 chaos-outage-2 chaos-outage-3 outage-far
          - name: soak
            parts: soak sim-liveness
          - name: searches
            parts: sim-soak sim-crashes sim-writes fuzz
          - name: repeats
            parts: flaky-1 flaky-2 flaky-3 flaky-4 flaky-5 guards-replay
          - name: third-parties
            parts: openapi unleash kubernetes terraform-upgrade
          - name: terraform
            parts: terraform-hosts terraform-runbook
          - name: terraform-seeds
            parts: terraform-seeds
          - name: packages
            parts: release-steps cargo-install macos-check
          - name: bench-reads
            parts: bench-polls bench-evaluation bench-streams bench-serving bench-sizing bench-instructions bench-agent bench-overload
          - name: bench-writes
            parts: bench-publish bench-large bench-distance bench-history bench-faults bench-hung bench-failover
    # A shared runner is too noisy to judge times, and lacks the flagd daemon.
    continue-on-error: ${{ startsWith(matrix.name, 'bench-') }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # terraform-upgrade takes the released modules from the history.
          fetch-depth: 0
      # git refuses a checkout of another user.
      - run: git config --global --add safe.directory '*'
      - run: rustup default "$(cat .ci/rust-version)"
      - if: contains(matrix.parts, 'fuzz')
        run: rustup toolchain install nightly --profile minimal
      - uses: actions/setup-go@v6
        with:
          go-version-file: node/tests/sdk/drivers/go/go.mod
          cache: false
      - uses: mamba-org/setup-micromamba@v2
      - run: apt-get update && apt-get install --yes postgresql python3-venv
      - run: .ci/install.sh
      - name: Run the parts
        # A named shell has pipefail, without which tee hides a failure.
        shell: bash
        run: .ci/proof/proof.py ${{ matrix.parts }} | tee "$RUNNER_TEMP/output"
      - name: Summary
        if: always()
        run: |
          { echo '```'; sed -n '/^== the proof of/,$p' "$RUNNER_TEMP/output"; echo '```'; } >>"$GITHUB_STEP_SUMMARY"
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: ${{ matrix.name }}
          path: |
            target/proof/*.log
            target/chaos
            target/failover
            target/flaky
            target/overload
            target/soak
            chaos/fuzz/libfuzzer/artifacts
