#!/usr/bin/env bash
# Follows docs/operations/hosts.md on machines with sshd and systemd: from one apply to a real SDK's value, and through an outage.
# Usage: application.sh DIRECTORY TERRAFORM IMAGE MERIDIAN PYTHON PROVIDER_MIRROR. check.sh starts it in namespaces that end with it.
set -euo pipefail

# shellcheck disable=SC2034 # steps.sh and machines.sh take them
work=$1 terraform=$2 image=$3 binary=$4 python=$5 mirror=$6
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=terraform/tests/hosts/steps.sh
source "$here/steps.sh"

# type_section HEADING: runs the commands of a section of the page, and answers Terraform's question.
type_section() {
    sed -n "/^#* $1\$/,/^##/ s/^ *\\$ //p" "$page" | grep . >"$work/commands" && logged_in bash -e "$work/commands" <<<yes
}
sdk_reads() { type_section "Read the flag" >"$work/said" && is "$1" tail -n 1 "$work/said"; }
fresh_runner() { rm -r cluster && cp --recursive "$work/store" cluster; }
processes() { for machine in 1 2 3; do inside "$machine" systemctl show --value --property InvocationID meridian; done; }

enter_example
ln -s "$binary" "$work/bin/meridian"
export TF_CLI_ARGS_init=-plugin-dir=$mirror XDG_CONFIG_HOME=$work/config
cp "$here/../../examples/hosts/application.tf" .
block python >app.py
step "the page shows the example's block" diff <(tail -n +3 application.tf) <(sed -n '/^resource "random_password"/,/^```/p' "$page" | sed '$d')

step "one command makes the secrets" type_section "Make the secrets"
install -D --mode 600 --target-directory "$work/store" cluster/{ca.pem,ca-key.pem,operator-token}
fresh_runner
step "one apply on a new runner creates the cluster, an environment and a key" type_section "Apply"
step "the package has turned off TCP's slow start after a pause" is 0 inside 1 cat /proc/sys/net/ipv4/tcp_slow_start_after_idle
has_backup() { cluster/meridian doctor | grep 'backups: the newest verified backup is 0 min old'; }
step "the cluster takes a backup" eventually has_backup
step "doctor passes, and an agent starts with only the outputs" type_section "Start an agent"
step "a real SDK reads the flag through it" eventually sdk_reads True
step "a second plan changes nothing" unchanged

fresh_runner
step "nor does a plan on a new runner" unchanged
before=$(processes)
sed -i 's/settings = { /&limits = { streams = 40000 }, /' main.tf
step "that runner rolls a setting out" logged_in terraform apply -auto-approve
processes >"$work/after"
step "each node was restarted" is 3 grep -cvxF "$before" "$work/after"
fresh_runner

discard 1
on_call() { mkdir "$work/on-call" && cp cluster/{ca.pem,operator-token} "$work/on-call" && (cd "$work/on-call" && type_section "Run commands"); }
step "while a machine is down, the person on call stops the flag with two files" on_call
step "the SDK has the stop" eventually sdk_reads False
sed -i 's/"on": true, "off": false/&, "spare": false/' configs/shop/production.flagd.json
step "the new runner publishes a changed file, and imports the same key again" terraform apply -auto-approve
step "the flag stays stopped" sdk_reads False

boot 1
known_hosts >known_hosts
sed -i 's/"first"/"second"/g' main.tf
step "a new id is refused while its address leads to the former machine" fails "still leads to the former one" logged_in terraform apply -auto-approve
fresh_runner
sed -i 's/\(10\.[23]\.0\.5" = \)"second"/\1"first"/g' main.tf
step "a new machine at the same address gets a new node" logged_in terraform apply -auto-approve
step "the cluster is healthy, and has kept its data" eval 'cluster/meridian status --check && sdk_reads False'
