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
          - name: production
            parts: chaos-production
          - name: clients
            parts: clients
          - name: laws
            parts: laws
          - name: faults
            parts: rolling-restart one-way power-loss chaos-common-mode chaos-rollouts slow-disks
          - name: outages
            parts: chaos-outage-1 chaos-outage-2 chaos-outage-3 outage-far
          - name: soak
            parts: soak bench-uptime sim-liveness
          - name: searches
            parts: sim-soak sim-crashes sim-writes fuzz
          - name: mutants
            parts: mutants-flags mutants-writes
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
            parts: bench-polls bench-evaluation bench-everyday bench-streams bench-serving bench-sizing bench-instructions bench-agent bench-overload
          - name: bench-writes
            parts: bench-publish bench-one-flag bench-large bench-distance bench-history bench-faults bench-hung bench-failover bench-leader-loss
    # A shared runner is too noisy to judge times, and lacks the flagd daemon.
    continue-on-error: ${{ startsWith(matrix.name, 'bench-') }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # terraform-upgrade takes the released modules from the history, and the mutants are those of recent changes.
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
      - if: matrix.name == 'clients'
        uses: actions/setup-node@v6
        with:
          node-version: 20
      - name: Install the clients and the vendors' test suites
        if: matrix.name == 'clients'
        shell: bash
        env:
          VENDORS: /opt/vendors
        run: |
          rustup component add clippy rustfmt
          apt-get install --yes composer default-jdk-headless maven ruby-dev unzip
          gem install statsig --version 2.8.4
          mkdir "$VENDORS"
          cd "$VENDORS"
          composer require --no-interaction 'unleash/client:~2.10.1' guzzlehttp/guzzle symfony/cache
          curl --fail --location https://github.com/open-feature/flagd/releases/download/flagd%2Fv0.16.1/flagd_0.16.1_Linux_x86_64.tar.gz |
              tar --extract --gzip --to-stdout --wildcards 'flagd_linux*' >flagd
          chmod +x flagd
          git clone https://github.com/open-feature/flagd-testbed
          git -C flagd-testbed checkout 82ba89e
          git clone https://github.com/Unleash/client-specification
          git -C client-specification checkout 931b695
          cat >>"$GITHUB_ENV" <<END
          FLAGD=$VENDORS/flagd
          FLAGD_TESTBED=$VENDORS/flagd-testbed
          UNLEASH_PHP=$VENDORS/vendor/autoload.php
          UNLEASH_SPECIFICATIONS=$VENDORS/client-specification/specifications
          END
      - name: Build the clients, which must not count against the part's limit
        if: matrix.name == 'clients'
        run: cargo build --workspace --example explain && node/tests/sdk/run.sh - --install --proof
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
            ${{ matrix.name == 'clients' && 'docs/reference/tested-clients.md' || '' }}
            target/proof/*.log
            target/chaos
            target/failover
            target/flaky
            target/mutants
            target/overload
            target/soak
            chaos/fuzz/libfuzzer/artifacts
