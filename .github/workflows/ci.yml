# Runs all parts of .ci/run side by side.
name: ci
on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  run:
    runs-on: ubuntu-24.04
    # .ci/run ends itself earlier, so that its summary and its logs are kept.
    timeout-minutes: 105
    strategy:
      fail-fast: false
      matrix:
        part: [default, simulation, clients, deployment, outages]
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # Installs the compiler first, because its version is part of the cache's key.
      - run: rustup default "$(cat .ci/rust-version)" && rustup component add clippy rustfmt
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.part }}
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - uses: hashicorp/setup-terraform@v3
        with:
          terraform_version: 1.11.4
          terraform_wrapper: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: node/tests/sdk/drivers/go/go.mod
          cache-dependency-path: node/tests/**/go.sum
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 17
      - run: mvn --version || { sudo apt-get update && sudo apt-get install --yes maven; }
      # Without root, the steps that need namespaces or loop devices print SKIPPED.
      - name: .ci/run
        run: sudo env "PATH=$PATH" "HOME=$HOME" "JAVA_HOME=$JAVA_HOME" CI=true .ci/run ${{ matrix.part }}
      - name: Give root's files to the runner, which saves the cache
        if: always()
        run: sudo chown --recursive "$(id --user)" "$HOME"
      - name: Summary
        if: always()
        run: |
          { echo '```'; cat target/ci/summary; echo '```'; } >>"$GITHUB_STEP_SUMMARY"
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: ${{ matrix.part }}
          path: target/ci
          if-no-files-found: ignore
