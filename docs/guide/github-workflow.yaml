# Plans, applies and checks the configs of a repository. Copy it to .github/workflows/configs.yaml.
# It stores no secret: each job signs in with GitHub's identity token. `meridian help sign-in` has the rules for that.
# Set the repository's variables MERIDIAN_ENDPOINTS, MERIDIAN_IMAGE and MERIDIAN_CA_PEM, which is the text of the cluster's ca.pem.
# The runners need Linux, Docker, git and jq. They must reach the nodes, and be logged in at the image's registry.
name: configs
on:
  pull_request:
    paths: ["configs/**"]
  push:
    branches: [main]
    paths: ["configs/**"]
  schedule:
    - cron: "17 4 * * *"

# A later commit ends the wait of an earlier one, so that a revert reaches the cluster while the rollout still runs.
concurrency:
  group: configs-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

permissions:
  contents: read
  id-token: write

env:
  # MERIDIAN_IMAGE is a release's image, or your own build of it. The volume keeps the job's token between its commands.
  MERIDIAN: >-
    docker run --rm --init --interactive --volume ./configs:/configs:ro --workdir /
    --volume meridian-${{ github.run_id }}:/var/lib/meridian --env XDG_CONFIG_HOME=/var/lib/meridian
    --volume ./meridian-ca.pem:/ca.pem:ro --env MERIDIAN_CA=/ca.pem
    --env MERIDIAN_ENDPOINTS --env MERIDIAN_CONTEXT=ci
    --env ACTIONS_ID_TOKEN_REQUEST_URL --env ACTIONS_ID_TOKEN_REQUEST_TOKEN ${{ vars.MERIDIAN_IMAGE }}
  AUDIENCE: meridian-prod
  CA_PEM: ${{ vars.MERIDIAN_CA_PEM }}
  MERIDIAN_ENDPOINTS: ${{ vars.MERIDIAN_ENDPOINTS }}
  VOLUME: meridian-${{ github.run_id }}

jobs:
  plan:
    if: github.event_name != 'schedule'
    runs-on: self-hosted
    outputs:
      commit: ${{ steps.checkout.outputs.commit }}
      invalid: ${{ steps.save.outputs.invalid }}
    steps:
      - id: checkout
        uses: actions/checkout@v5
        with:
          # The tip of the branch. By default, a repeated run would get its original commit.
          ref: ${{ github.ref }}
      - run: echo "$CA_PEM" > meridian-ca.pem
      - run: $MERIDIAN login --jwt --audience "$AUDIENCE"
      - name: Check the plan
        # After a merge, one refused file must not hold up the others, or a revert.
        continue-on-error: ${{ github.event_name == 'push' }}
        run: |
          code=0
          $MERIDIAN plan configs --check > plan.txt 2>&1 || code=$?
          { echo '```diff'; cat plan.txt; echo '```'; } | tee -a "$GITHUB_STEP_SUMMARY"
          exit $code
      - name: Save the plan
        id: save
        if: github.event_name == 'push'
        run: |
          # The history takes up to 1,024 bytes, without control characters.
          subject=$(git log -1 --format=%s | jq --raw-input --raw-output '.[:250] | gsub("\\p{Cc}"; " ")')
          code=0
          $MERIDIAN plan configs --message="$subject" --output json > plan.json || code=$?
          case $code in
            0 | 2) test -s plan.json ;; # 2 means changes, or a usage error, which prints no plan.
            1 | 3 | 4 | 5) echo "invalid=$code" >> "$GITHUB_OUTPUT"; exit $code ;; # A file cannot be planned.
            *) exit $code ;;
          esac
      - if: github.event_name == 'push'
        uses: actions/upload-artifact@v4
        with:
          name: plan
          path: plan.json
          overwrite: true
      - name: Sign out
        if: always()
        run: |
          docker volume inspect "$VOLUME" > /dev/null 2>&1 || exit 0
          # A container outlives a cancelled step.
          docker ps --all --quiet --filter "volume=$VOLUME" | xargs -r docker rm --force || true
          $MERIDIAN logout || true
          docker volume rm "$VOLUME"

  apply:
    if: github.event_name == 'push' && (success() || failure() && needs.plan.outputs.invalid)
    needs: plan
    runs-on: self-hosted
    environment: production
    steps:
      - id: checkout
        uses: actions/checkout@v5
        with:
          ref: ${{ github.ref }}
          fetch-depth: 0
      - name: Refuse the plan of older configs
        env:
          PLANNED: ${{ needs.plan.outputs.commit }}
          TIP: ${{ steps.checkout.outputs.commit }}
        run: |
          if [ "$PLANNED" != "$TIP" ] && ! git diff --quiet "$PLANNED" "$TIP" -- configs; then
            echo "::error::The configs have changed since this plan. Re-run all jobs to make a new one."
            exit 1
          fi
      - if: needs.plan.result == 'success'
        uses: actions/download-artifact@v4
        with:
          name: plan
      - run: echo "$CA_PEM" > meridian-ca.pem
      - run: $MERIDIAN login --jwt --audience "$AUDIENCE"
      - name: Apply
        env:
          INVALID: ${{ needs.plan.outputs.invalid }}
        run: |
          if [ "$INVALID" ]; then
            # An invalid file leaves no plan. This still aborts the rollouts of reverted commits.
            $MERIDIAN apply configs --wait --message="Commit $(git rev-parse --short HEAD)"
            exit "$INVALID"
          fi
          $MERIDIAN apply --wait --plan - < plan.json
      - name: Sign out
        if: always()
        run: |
          docker volume inspect "$VOLUME" > /dev/null 2>&1 || exit 0
          docker ps --all --quiet --filter "volume=$VOLUME" | xargs -r docker rm --force || true
          $MERIDIAN logout || true
          docker volume rm "$VOLUME"

  drift:
    if: github.event_name == 'schedule'
    runs-on: self-hosted
    steps:
      - uses: actions/checkout@v5
        with:
          ref: ${{ github.ref }}
      - run: echo "$CA_PEM" > meridian-ca.pem
      - run: $MERIDIAN login --jwt --audience "$AUDIENCE"
      - run: $MERIDIAN drift configs
      - name: Sign out
        if: always()
        run: |
          docker volume inspect "$VOLUME" > /dev/null 2>&1 || exit 0
          docker ps --all --quiet --filter "volume=$VOLUME" | xargs -r docker rm --force || true
          $MERIDIAN logout || true
          docker volume rm "$VOLUME"
