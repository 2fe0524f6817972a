#!/usr/bin/env bash
# Breaks the modules, the packaging and the alert rules on purpose, one thing at a time, and fails if their tests do not notice.
# check.sh runs this. MUTANTS is a regular expression that chooses among them, by description or test.
set -euo pipefail

programs=("$@")
package=$CARGO_TARGET_DIR/packaging/meridian.deb
work=$(mktemp -d)
packaging=$work/node/packaging
trap 'rm -rf "$work"' EXIT
cd "$(dirname "$0")/../.."
git ls-files Cargo.{toml,lock} LICENSE-* README.md install.sh terraform node/packaging chaos/{action.yml,harness} \
    node/tests/{{harness,run}.sh,conftest.py,pytest.ini,prometheus} docs |
    xargs cp --parents --target-directory "$work"
cd "$work/terraform/modules"

# Passes the alert rules through sed, so that a fault in them needs no compiler.
cat >meridian <<SCRIPT
#!/bin/bash
[ "\$1 \$2" = "slo rules" ] || exec "$1" "\$@"
"$1" "\$@" | sed --regexp-extended ''
SCRIPT
chmod +x meridian

passes() {
    case $1 in
    topology | region | global | local) terraform -chdir="$1" get && terraform -chdir="$1" test -filter="tests/$1.tftest.hcl" ;;
    inputs | released) terraform -chdir=region get && terraform -chdir=region test -filter="tests/$1.tftest.hcl" ;;
    refusals) ../tests/refusals.sh ;;
    plans) env --unset TF_REATTACH_PROVIDERS ../check.sh "${programs[0]}" plans ;;
    cdn) node ../tests/uncacheable.js "${programs[0]}" ;;
    packaging) "$packaging/check.sh" "${programs[0]}" ;;
    debian) "$packaging/deb_test.sh" "$package" ;;
    prometheus) "$work/node/tests/run.sh" ./meridian prometheus ;;
    *) ../tests/days/run.sh "${programs[@]}" "$1" ;;
    esac >"$work/said" 2>&1
}

unnoticed=0
# Any other failure means that the test did not run.
failed_test='Test assertion failed|Missing expected failure|Unknown condition value|ERR_ASSERTION|^ *FAILED(:| [a-z]+_| at line)'
failed_test+='|^AssertionError: (not true|mounts|\{)|not within 90 s: each job|^E .*(FAILED:|does not open)'
# What a guard is against; the test or day that has to notice; the file; what stands there; what stands there instead.
breaks() {
    local what=$1 test=$2 file=$3 text
    [[ "$what $test" =~ ${MUTANTS:-.} ]] || return 0
    text=$(cat "$file")
    [[ $text == *"$4"* ]] || { echo "FAILED: $file has no '$4' any more"; exit 1; }
    printf '%s\n' "${text/"$4"/"$5"}" >"$file"
    if passes "$test" || ! grep --quiet --extended-regexp "$failed_test" "$work/said"; then
        echo "NOT NOTICED: $what"
        tail "$work/said"
        unnoticed=1
    else
        printf 'noticed: %s (%s)\n' "$what" "$(grep --max-count 1 --extended-regexp "$failed_test" "$work/said" | cut -c -80)"
    fi
    printf '%s\n' "$text" >"$file"
}

breaks "an even number of voters" topology topology/variables.tf '% 2 == 1' '% 2 >= 0'
breaks "a region with a majority" topology topology/variables.tf 'region.voters * 2 < sum' 'region.voters < sum'
breaks "networks that overlap" topology topology/outputs.tf 'length(local.overlaps) == 0' 'length(local.overlaps) >= 0'
breaks "probes that the firewall drops" region region/firewall.tf 'from_port         = local.ports.grpc' 'from_port = local.ports.peer'
breaks "a disk in the clear" region region/voters.tf 'encrypted         = true' 'encrypted = false'
breaks "disks of a released rehearsal that are made anew" released region/voters.tf 'moved {
  from = aws_ebs_volume.disposable
  to   = aws_ebs_volume.voter
}' ''
breaks "two machines for one voter" region region/voters.tf 'max_size         = 1' 'max_size         = 2'
breaks "a voter that is killed for lagging" region region/voters.tf '"EC2"' '"ELB"'
breaks "credentials through a forged request" region region/readers.tf '"required"' '"optional"'
breaks "a learner that counts before it has joined" region region/readers.tf '"ABANDON"' '"CONTINUE"'
breaks "an edge with a token for nodes" region region/access.tf '{ edge = var.edges.token_secret_arn }' '{ edge = var.join_token_secret_arn }'
breaks "clients at nodes that are not ready" region region/balancer.tf '/readyz' '/livez'
breaks "clients at dead machines while there is no majority" region region/balancer.tf '/readyz' '/healthz'
breaks "a silent region that raises no alarm" region region/alarms.tf 'minutes = 2, silence = "breaching"' 'minutes = 2, silence = "notBreaching"'
breaks "a right for everything" region region/access.tf '"secretsmanager:GetSecretValue"' '"secretsmanager:*"'
breaks "no shell" region region/network.tf '["ssmmessages"]' '[]'
breaks "a drain that ends machines" region region/readers.tf '"EC2"' '"ELB"'
breaks "a dead voter that pages no engineer" region region/alarms.tf 'threshold = 0, minutes = 10' 'threshold = 1, minutes = 10'
breaks "operators behind the load balancer" region region/firewall.tf '"http", "admin"]' '"http", "admin", "operator"]'
breaks "no tags" region region/main.tf 'merge(var.tags, ' 'merge('
breaks "learners that sign for voters" region region/access.tf '[authority]' '[var.authority_arn]'
breaks "an image of another architecture" refusals region/given.tf 'architectures, data.aws_ami.image_id.architecture' 'architectures, "arm64"'
breaks "a lost region that keeps its clients" global global/main.tf 'check.both[' 'check.region['
breaks "a stale region that keeps its clients" plans global/main.tf 'child_health_threshold = 3' 'child_health_threshold = 2'
breaks "an endpoint in a zone that lacks it" region region/network.tf 'each.value.availability_zones' 'local.here.zones'
breaks "a group that scales on a metric that no machine reports" full_learner region/readers.tf 'value = each.value.name' 'value = each.key'
breaks "refusals that page for ever" full_learner region/machine/machine.sh 'value - before[name]' 'value'
breaks "a CDN that shares a user's flags" cdn global/uncacheable.js '"/openapi.json",' '"/openapi.json", "/api/frontend",'
breaks "a CDN that drops a demand" cdn global/uncacheable.js '"meridian-at-least-version", ' ''
breaks "a boot that is tried once" first_boot region/machine/meridian-machine@.service 'Restart=on-failure' ''
breaks "files that stay with the old user" voter_keeps region/machine/machine.sh '"$device" "$data"' '"$device" "$data"; chown meridian: "$data"'
breaks "authorities that are read once" added_region region/machine/machine.sh 'cmp --silent "$file"' 'test -e'
breaks "a file system that does not grow" voter_keeps region/machine/machine.sh 'resize2fs "$device"' ''
breaks "a setting that switches backups off" region region/main.tf 'try(var.settings.backup, {}))' '{}) }, var.settings, {'
breaks "a setting that is dropped" local local/main.tf 'try(var.settings.listen, {})' '{}'
breaks "a rehearsal's disks without a last snapshot" region region/voters.tf 'final_snapshot = true' 'final_snapshot = !var.may_be_destroyed'
breaks "a shared authority without a warning" inputs region/access.tf 'var.learner_authority_arn != null' 'var.authority_arn != null'
breaks "disks that depend on may_be_destroyed" plans region/voters.tf 'aws_ebs_volume.voter : id => volume.id }
}

resource "aws_ebs_volume" "voter" {
  for_each          = local.volumes' 'merge(aws_ebs_volume.voter, aws_ebs_volume.rehearsal) : id => volume.id }
}
resource "aws_ebs_volume" "rehearsal" {
  for_each          = var.may_be_destroyed ? local.volumes : {}
  availability_zone = each.value.zone
  size              = 1
  encrypted         = true
  tags              = local.tags
}
resource "aws_ebs_volume" "voter" {
  for_each = var.may_be_destroyed ? {} : local.volumes'
breaks "voters that boot too early" plans region/voters.tf 'depends_on = [terraform_data.boot_needs]' ''
breaks "learners that boot too early" plans region/readers.tf 'depends_on = [terraform_data.boot_needs]' ''
breaks "a load balancer before its gateway" plans region/balancer.tf '[aws_route.internet]' '[]'

pods=$packaging/chart/templates/regions.yaml
breaks "no variables from Secrets" packaging "$pods" '$.Values.envFrom' '(list (dict "prefix" "NONE"))'
breaks "no service account" packaging "$pods" 'include "meridian.serviceAccount" $' '"default"'
breaks "a pod with the key of another node" packaging "$pods" '$node := $set.ids' '$node := append $set.ids 8'
breaks "a pod monitor with an unknown field" packaging "${pods%/*}/podmonitor.yaml" 'serverName: {' 'servername: {'
breaks "a scrape job without TLS" packaging "$packaging/prometheus.yml" 'scheme: https' 'scheme: http'
breaks "alerts that the labels of targets split" prometheus meridian "''" "'s/max by .cluster_id. /max without (instance, pod) /'"
breaks "links to runbooks that do not open" prometheus meridian "''" "'s|/runbooks/|/docs/|'"
breaks "runbooks that need a checkout" prometheus meridian "''" "'s/meridian help /less /'"
if [ -e "$package" ]; then
    breaks "an upgrade that cannot read the keys" debian "$work/docs/operations/upgrading.md" 'sudo -u meridian ' ''
else
    echo "SKIPPED a fault in the command of upgrading.md: there is no $package (just deb)"
fi
exit "$unnoticed"
