# Injects faults into real nodes. Unlike .ci/run, it accepts only a PASS.
name: chaos
on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "23 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  chaos:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        # A change gets the short scenarios. An hour of `full` runs each week and on request, without the SDKs of `just chaos-full`.
        scenario: ${{ fromJSON(contains(fromJSON('["pull_request", "push"]'), github.event_name) && '["ci", "sdks"]' || '["full"]') }}
    env:
      SCENARIO: ${{ matrix.scenario }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup default "$(cat .ci/rust-version)"
      - uses: Swatinem/rust-cache@v2
        with:
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - run: cargo build --release --locked --package meridian --package meridian-chaos
      - run: sudo apt-get update && sudo apt-get install --yes e2fsprogs iproute2 libfaketime strace
      - if: matrix.scenario == 'sdks'
        run: python3 -m venv venv && venv/bin/pip install --requirement chaos/scenarios/sdks/requirements.txt
      - name: Run the scenario
        run: |
          case $SCENARIO in
              full) options=(--duration 60m) ;;
              sdks) options=(--python venv/bin/python) ;;
              *) options=() ;;
          esac
          sudo target/release/meridian-chaos run --scenario "$SCENARIO" --seed "$((16#${GITHUB_SHA:0:7}))" --report report "${options[@]}"
      - name: Summary
        if: always()
        run: cat report/summary.md >>"$GITHUB_STEP_SUMMARY"
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: chaos-${{ matrix.scenario }}
          path: report
