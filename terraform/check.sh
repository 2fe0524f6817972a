#!/usr/bin/env bash
# Checks the modules without an AWS account. Usage: check.sh path/to/meridian [PART...]
# The parts run side by side. What this machine cannot run is SKIPPED, with the reason.
#
#   form       formatting, generated files, the filters of the module hosts, the scripts for the CDN and for replacing a voter
#   modules    the modules' own tests, with a mocked provider
#   refusals   the messages of refused plans
#   provider5  validates the AWS examples with provider 5, while the other parts use provider 6
#   policy     checkov
#   plans      the three-region example with the real provider against moto: a rehearsal with all options, destroyed or kept
#   local      the local example with real nodes, through changes, faults and destroy
#   application  the manual's page on the module hosts, from one apply to a real SDK's value, on machines with sshd and systemd
#   life       the first two steps of one generated life of the module hosts, from CI_SEED
#   days       machines that boot from the rendered files, and live through the days of a region
#
# These take minutes more, and run only when named:
#
#   upgrade    the modules of the first and the newest release against moto, their upgrade, and destroy of a kept cluster
#   procedures the runbook's Terraform commands against moto, with each region's API failing in turn
#   votes      real nodes lose each region in turn, and the runbook's commands move the votes
#   seeds      the law of the module hosts, in SEEDS (2) generated lives from CI_SEED on, the odd ones with OpenTofu; and planted bugs
#   hosts      the module hosts on machines with sshd and systemd behind a bastion, from 0.7.0 on, while a real SDK reads
#   opentofu   the same with OpenTofu
#   mutants    plants faults in the modules, the packaging and the alert rules, which the tests have to notice
#
# PROVIDER_MIRROR names a directory that `terraform providers mirror` wrote. The default is that of .ci/install.sh, or one in /opt.
# AWS_PROVIDER_DIR names a directory with another version of the provider. KEEP_READING names that example of the client.
# PACKAGE names the Debian package for `hosts`, which otherwise packs the program itself. MERIDIAN_EARLIER names the previous release.
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../node/tests/harness.sh"
shift
[ $# -gt 0 ] || set -- form modules refusals provider5 policy plans local application life days
reader=$(realpath -m "${KEEP_READING:-$(dirname "$binary")/examples/keep_reading}")
for path in PACKAGE MERIDIAN_EARLIER; do [ -z "${!path:-}" ] || export "$path=$(realpath "${!path}")"; done
cd "$here"
require terraform jq
export CHECKPOINT_DISABLE=1 TF_IN_AUTOMATION=1 TF_CLI_ARGS=-no-color AWS_EC2_METADATA_DISABLED=true
# Terraform and the provider otherwise spend much of their time on garbage, on idle threads, and on logs that Terraform discards.
export GOGC=400 GOMAXPROCS=1 TF_LOG_SDK=off TF_LOG_PROVIDER_AWS=off

# Prints the directory of the AWS provider, from a mirror or else from where Terraform finds it.
find_provider() {
    local mirror=${PROVIDER_MIRROR:-} installed
    for installed in {"$target"/conda/plugins,/opt/*}/registry.terraform.io/hashicorp/aws; do
        [ ! -d "$installed" ] || mirror=${mirror:-${installed%/registry.terraform.io/*}}
    done
    cp modules/region/versions.tf "$work"
    terraform -chdir="$work" init -input=false ${mirror:+"-plugin-dir=$mirror"} >"$work/init.log" 2>&1 || return 0
    realpath "$work"/.terraform/providers/*/hashicorp/aws/*/*/
}

# With an override, Terraform does not hash the provider's 700 MB for every command.
use_provider() { printf 'provider_installation {\n  dev_overrides { "hashicorp/aws" = "%s" }\n}\n' "$1" >"$TF_CLI_CONFIG_FILE"; }

# Runs a command in namespaces of its own, whose processes all end with the part.
isolated=(setpriv --pdeathsig KILL unshare --net --pid --mount-proc --kill-child)

# Runs one cluster at a time, because idle nodes compute too: two clusters at once take longer than one after the other.
wait_for_turn() { exec 8>"$work/cluster.lock" && flock 8; }

needs_reader() { [ -x "$reader" ] || skip "$part: there is no $reader: build the example keep_reading of meridian-client"; }

needs_provider() { [ -n "$provider" ] || skip "$part: there is neither a registry nor a mirror for the AWS provider: set PROVIDER_MIRROR"; }

# Lets all commands of a part share one provider, which takes a second to start. Only mocks can, because they have no region.
share_provider() {
    needs_provider
    local programs=("$provider"/terraform-provider-aws*)
    "${programs[0]}" -debug >"$work/$part.provider" 2>/dev/null &
    # shellcheck disable=SC2064 # the id of this process
    trap "kill $!" EXIT
    until_ok grep TF_REATTACH_PROVIDERS= "$work/$part.provider"
    TF_REATTACH_PROVIDERS=$(grep --only-matching '{.*}' "$work/$part.provider")
    export TF_REATTACH_PROVIDERS
}

test_in() {
    echo "$1"
    terraform -chdir="$1" get >/dev/null
    terraform -chdir="$1" test "${@:2}"
}

# The part `hosts` takes too long for every change, so at least its configuration has to fit the module.
validate_hosts_test() (
    install -D --target-directory "$work/form/tests/hosts" tests/hosts/main.tf
    ln -s "$PWD/modules" "$work/form"
    cd "$work/form/tests/hosts" || exit
    echo '10.1.0.5 ssh-ed25519 AAAA' | tee known_hosts >"the operator's %h \$key"
    terraform get >/dev/null
    terraform validate
)

check_form() {
    local stale="is out of date: run \`just terraform-readme\`"
    ./readme.py --check
    "$binary" interface --settings | diff modules/configuration/known.json - || fail "known.json $stale"
    for file in meridian.service sysusers.conf; do
        diff "../node/packaging/systemd/$file" "modules/region/machine/$file" || fail "the copy of $file $stale"
    done
    terraform fmt -check -recursive .
    for file in examples/*/*.example image/*.hcl; do terraform fmt - <"$file" | diff "$file" -; done
    tests/replace.sh
    tests/hosts/filters.sh
    validate_hosts_test
    require node
    node tests/uncacheable.js "$binary"
    reason=$(install_packages npm "$target/terraform-lint" eslint@10.17.0 @eslint/js@10.0.1) || skip "the lints of JavaScript: $reason"
    local modules=$target/terraform-lint/node_modules
    NODE_PATH=$modules "$modules/.bin/eslint" --config tests/eslint.config.cjs {modules/global,tests}/uncacheable.js
}

check_modules() {
    test_in modules/topology
    test_in modules/configuration
    test_in modules/local
    test_in modules/hosts
    share_provider
    test_in modules/region
    test_in modules/global
    test_in examples/aws-single-region-dev -var-file=terraform.tfvars.example
}

check_refusals() {
    share_provider
    tests/refusals.sh
}

check_provider5() {
    local example
    reason=$(install_packages micromamba "$target/aws-provider-5" terraform-provider-aws=5.100) || skip "provider5: $reason"
    export TF_CLI_CONFIG_FILE=$work/provider5.terraformrc
    use_provider "$target"/aws-provider-5/plugins/registry.terraform.io/hashicorp/aws/*/*
    for example in examples/aws-*; do
        terraform -chdir="$example" get >/dev/null
        terraform -chdir="$example" validate -no-tests
    done
}

check_policy() {
    local venv=${CHECKOV_VENV:-$target/checkov-venv}
    [ -x "$venv/bin/checkov" ] || reason=$(install_packages pip "$venv" 'checkov>=3,<4') || skip "policy: $reason"
    # Examples and tests have no resources of their own, and would have each module checked once for every use.
    "$venv/bin/checkov" --directory modules --skip-path tests --framework terraform --compact --quiet --skip-download
}

check_plans() {
    local venv=$target/moto-venv isolated=("${isolated[@]}" --map-root-user)
    needs_provider
    "${isolated[@]}" ip link set lo up || skip "plans: this machine gives no network namespaces"
    reason=$(install_packages pip "$venv" 'moto[server,s3]>=5,<6') || skip "plans: $reason"
    "${isolated[@]}" "$venv/bin/python" "tests/${script:-plans}.py" "$work/$part${1:-}" "$@"
}

# The first release needs every move that the modules have, and the newest is the one that operators upgrade from.
check_upgrade() {
    local releases release
    mapfile -t releases < <(sed -nE 's/^\| [0-9.]+ \| `([0-9a-f]+)` \|.*/\1/p' ../docs/operations/upgrading.md)
    for release in "${releases[0]}" "${releases[-1]}"; do check_plans "$release"; done
}

check_procedures() { script=procedures check_plans; }

check_local() {
    needs_reader
    require curl ip nsenter nft openssl
    "${isolated[@]}" ip link set lo up || skip "local: namespaces need root"
    wait_for_turn
    "${isolated[@]}" tests/local.sh "$work/local" "$binary" "$reader"
}

# Builds the machines' image, and installs the SDK.
prepare_machines() {
    local sdks
    image=$work/$part.image venv=$target/chaos-venv
    require curl dpkg-deb ip nft openssl ssh ssh-agent systemd-nspawn
    "${isolated[@]}" ip link set lo up || skip "$part: namespaces need root"
    wait_for_turn
    mapfile -t sdks <../chaos/scenarios/sdks/requirements.txt
    reason=$(install_packages pip "$venv" "${sdks[@]}") || skip "$part: $reason"
    reason=$(CARGO_TARGET_DIR=$target ../node/packaging/bootstrap.sh "$image") || skip "$part: $reason"
    printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$image/usr/sbin/policy-rc.d"
    or_skip env --unset TMPDIR chroot "$image" sh -c 'apt-get update && apt-get install --yes --no-install-recommends ca-certificates openssh-server'
}

check_application() {
    reason=$(install_packages micromamba "$target/random-provider" terraform-provider-random=3.9) || skip "$part: $reason"
    prepare_machines
    "${isolated[@]}" tests/hosts/application.sh "$work/$part" "$(command -v terraform)" "$image" "$binary" "$venv/bin/python" \
        "$target/random-provider/plugins"
}

check_hosts() {
    local previous
    reason=$(install_packages pip "$target/moto-venv" 'moto[server,s3]>=5,<6') || skip "$part: $reason"
    prepare_machines
    git cat-file -e 6dc86929 2>/dev/null || skip "$part: this checkout lacks the module of 0.7.0"
    previous=${MERIDIAN_EARLIER:-$(../chaos/previous.sh)}
    "${isolated[@]}" tests/hosts/run.sh "$work/$part" "${1:-$(command -v terraform)}" "$image" "$binary" "$previous" \
        "$venv/bin/python" "$target/moto-venv/bin/moto_server"
}

needs_opentofu() { reason=$(install_packages micromamba "$target/opentofu" opentofu=1.11) || skip "$part: $reason"; }

# life TERRAFORM SEED [BUG]
life() {
    "${isolated[@]}" python3 -Bu tests/hosts/seeds/seeds.py "$work/seeds" "$binary" "$@" >"$work/seed.log" 2>&1 ||
        { sed -n '/^==/p' "$work/seed.log"; tail -n 80 "$work/seed.log"; fail "seed ${*:2}: repeat it with CI_SEED=$2 SEEDS=1"; }
    echo "seed ${*:2} with ${1##*/}: as expected"
}

prepare_lives() {
    require dpkg-deb ip nsenter
    "${isolated[@]}" ip link set lo up || skip "$part: namespaces need root"
    wait_for_turn
    mkdir -p "$work/seeds"
}

check_life() {
    prepare_lives
    STEPS=2 life "$(command -v terraform)" "${CI_SEED:-$RANDOM}"
}

check_seeds() {
    local first=${CI_SEED:-$RANDOM} tools=("$(command -v terraform)" "$target/opentofu/bin/tofu") seed bug
    needs_opentofu
    prepare_lives
    for ((seed = first; seed < first + ${SEEDS:-2}; seed++)); do life "${tools[seed % 2]}" "$seed"; done
    for bug in $(python3 -B tests/hosts/seeds/story.py); do life "${tools[first % 2]}" "$first" "$bug"; done
}

check_opentofu() {
    needs_opentofu
    check_hosts "$target/opentofu/bin/tofu"
}

check_days() {
    needs_reader
    share_provider
    wait_for_turn
    setpriv --pdeathsig TERM tests/days/run.sh "$binary" "$reader"
}

check_votes() {
    for region in us-east-1 us-west-2 eu-west-1; do (LOST_REGION=$region check_days); done
}

check_mutants() {
    share_provider
    AWS_PROVIDER_DIR=$provider CARGO_TARGET_DIR=$target tests/mutants.sh "$binary" "$reader"
}

for part; do declare -F "check_$part" >/dev/null || fail "there is no part $part: the head of $0 lists them"; done
provider=${AWS_PROVIDER_DIR:-}
# Finding the provider can download it, so parts that do not need it do not look for it.
for part; do [[ $part = @(form|provider5|policy|local|application|life|seeds|hosts|opentofu) ]] || { provider=${provider:-$(find_provider)} && break; }; done
export TF_CLI_CONFIG_FILE=$work/terraformrc
use_provider "${provider:-$work}"

declare -A running
for part; do
    (
        export TF_DATA_DIR=$work/$part.data
        # These only compute, so they take the time in which the provider sleeps and the clusters wait.
        [[ $part != @(modules|refusals|provider5|policy) ]] || renice 19 "$BASHPID" >/dev/null
        "check_$part"
        echo "passed after $SECONDS s"
    ) >"$work/$part.out" 2>&1 &
    running[$part]=$!
done
failed=()
for part; do
    wait "${running[$part]}" || failed+=("$part")
    echo "-- $part"
    cat "$work/$part.out"
done
[ ${#failed[@]} = 0 ] || fail "Terraform: ${failed[*]}"
