# Runs the matrix of SDKs with the newest release of each, so that a vendor's change shows here before users meet it.
name: newest-sdks
on:
  schedule:
    - cron: "41 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  matrix:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup default "$(cat .ci/rust-version)"
      # A new release may need a newer runtime than the pinned ones do.
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - uses: actions/setup-node@v6
        with:
          node-version: lts/*
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 21
      - run: mvn --version || { sudo apt-get update && sudo apt-get install --yes maven; }
      - id: build
        run: cargo build --workspace --bins --examples --locked
      - run: node/tests/sdk/renew.py
      # It runs even if one release could not be fetched. Root is for the namespaces, and an SDK that does not install is a failure.
      - name: Run the matrix
        if: ${{ !cancelled() && steps.build.outcome == 'success' }}
        run: >-
          sudo env "PATH=$PATH" "HOME=$HOME" "JAVA_HOME=$JAVA_HOME" MERIDIAN_REQUIRE_SDK=1
          node/tests/sdk/run.sh target/debug/meridian statsig flagd unleash unleash-rust
