name: Meridian chaos run
description: Stops flags during faults in a cluster on the runner, and fails unless your application sees each stop in time.
inputs:
  scenario:
    description: The scenario with your application, as `meridian-chaos copy kill-switch` writes it.
    default: kill-switch.toml
  package:
    description: The URL or path of Meridian's Debian package. Without it, the action uses the programs on PATH, or else downloads those of its own release.
    default: ""
  report:
    description: The directory of the report, and the name of its artifact.
    default: chaos-report
runs:
  using: composite
  steps:
    - shell: bash
      run: '"$GITHUB_ACTION_PATH/action.sh"'
      env:
        SCENARIO: ${{ inputs.scenario }}
        PACKAGE: ${{ inputs.package }}
        REPORT: ${{ inputs.report }}
        RELEASES: ${{ github.server_url }}/${{ github.action_repository || github.repository }}/releases
    - uses: actions/upload-artifact@v7
      if: always()
      with:
        name: ${{ inputs.report }}
        path: ${{ inputs.report }}
