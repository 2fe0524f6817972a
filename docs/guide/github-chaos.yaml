# Asks for each pull request whether a stop reaches your application. Copy it to .github/workflows/chaos.yaml.
name: chaos
on: pull_request

jobs:
  chaos:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
      # Build your application here, because it has no network during the run.
      # OWNER has Meridian's repository. `with: { package: URL }` saves the build of the programs.
      - uses: OWNER/meridian/chaos@v0.7.0
