# Asks for each pull request whether a stop reaches your application. Copy it to .github/workflows/chaos.yaml.
name: chaos
on: pull_request

jobs:
  chaos:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      # Build your application here, because it has no network during the run.
      # The action downloads the programs of its release. `with: { package: URL }` gives it a Debian package of your own instead.
      - uses: OWNER/REPOSITORY/chaos@v0.8.0
