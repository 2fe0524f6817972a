#!/usr/bin/env bash
# Breaks the modules on purpose, one thing at a time, and fails if their tests do not notice. check.sh runs this.
set -euo pipefail

programs=("$@")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp -r "$(dirname "$0")"/../{modules,mocks,tests} "$work/"
cd "$work/modules"

passes() {
    case $1 in
    topology | region | global) terraform -chdir="$1" get && terraform -chdir="$1" test -filter="tests/$1.tftest.hcl" ;;
    released) terraform -chdir=region get && terraform -chdir=region test -filter=tests/released.tftest.hcl ;;
    refusals) ../tests/refusals.sh ;;
    cdn) node ../tests/uncacheable.js ;;
    *) ../tests/days/run.sh "${programs[@]}" "$1" ;;
    esac >"$work/said" 2>&1
}

unnoticed=0
# Any other failure means that the test did not run.
failed_test='Test assertion failed|Missing expected failure|Unknown condition value|ERR_ASSERTION|^FAILED(:| [a-z]+_)'
# What a guard is against; the test or day that has to notice; the file; what stands there; what stands there instead.
breaks() {
    local what=$1 test=$2 file=$3 text
    text=$(cat "$file")
    [[ $text == *"$4"* ]] || { echo "FAILED: $file has no '$4' any more"; exit 1; }
    printf '%s\n' "${text/"$4"/"$5"}" >"$file"
    if passes "$test" || ! grep --quiet --extended-regexp "$failed_test" "$work/said"; then
        echo "NOT NOTICED: $what"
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
breaks "credentials for whoever makes a machine ask" region region/readers.tf '"required"' '"optional"'
breaks "a learner that counts before it has joined" region region/readers.tf '"ABANDON"' '"CONTINUE"'
breaks "an edge with a token for nodes" region region/access.tf '{ edge = var.edges.token_secret_arn }' '{ edge = var.join_token_secret_arn }'
breaks "clients at nodes that are not ready" region region/balancer.tf '/readyz' '/livez'
breaks "a silent region that wakes nobody" region region/alarms.tf 'minutes = 2, silence = "breaching"' 'minutes = 2, silence = "notBreaching"'
breaks "a right for everything" region region/access.tf '"secretsmanager:GetSecretValue"' '"secretsmanager:*"'
breaks "no shell" region region/network.tf '["ssmmessages"]' '[]'
breaks "a drain that ends machines" region region/readers.tf '"EC2"' '"ELB"'
breaks "a dead voter that pages no engineer" region region/alarms.tf 'threshold = 0, minutes = 10' 'threshold = 1, minutes = 10'
breaks "operators behind the load balancer" region region/firewall.tf '"http", "admin"]' '"http", "admin", "operator"]'
breaks "no tags" region region/main.tf 'merge(var.tags, ' 'merge('
breaks "learners that sign for voters" region region/access.tf '[authority]' '[var.authority_arn]'
breaks "an image of another architecture" refusals region/given.tf 'architectures, data.aws_ami.image_id.architecture' 'architectures, "arm64"'
breaks "a lost region that keeps its clients" global global/main.tf 'check.both[' 'check.region['
breaks "a CDN that drops a demand" cdn global/uncacheable.js '"meridian-at-least-version", ' ''
breaks "a boot that is tried once" first_boot region/machine/meridian-machine@.service 'Restart=on-failure' ''
breaks "files that stay with the old user" voter_keeps region/machine/machine.sh '"$device" "$data"' '"$device" "$data"; chown meridian: "$data"'
breaks "authorities that are read once" added_region region/machine/machine.sh 'cmp --silent "$file"' 'test -e'
exit "$unnoticed"
