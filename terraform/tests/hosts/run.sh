#!/usr/bin/env bash
# Applies the module hosts to machines with sshd and systemd, through the life of a cluster, while a real SDK reads behind an agent.
# Usage: run.sh DIRECTORY TERRAFORM IMAGE MERIDIAN PREVIOUS_MERIDIAN PYTHON MOTO_SERVER.
# check.sh starts it in namespaces that end with it.
set -euo pipefail

# shellcheck disable=SC2034 # machines.sh takes the image
work=$1 terraform=$2 image=$3 binary=$4 previous=$5 python=$6 moto=$7
here=$(cd "$(dirname "$0")" && pwd)
sdks=$here/../../../chaos/scenarios/sdks
# shellcheck source=terraform/tests/hosts/steps.sh
source "$here/steps.sh"

# --- The manual's example ---

enter_example
new=$PWD/meridian.deb
terraform init >/dev/null
step "without secrets, the plan names the command that makes them" fails "meridian init 'cluster' --cluster-id acme --node 1=any/a@localhost" terraform plan -input=false
step "that command" make_secrets cluster
step "one apply makes a cluster of bare machines" logged_in terraform apply -auto-approve
step "it takes a flag" cluster/meridian apply configs
step "a second plan changes nothing" unchanged
sed 's/eu-west /eu-west-1 /' "$here/../../examples/hosts/main.tf" >main.tf
step "a region keeps its name" fails "a voter in eu-west at 10.2.0.5.*declare it as before" logged_in terraform apply -auto-approve
cp "$here/../../examples/hosts/main.tf" .
with() { echo "module \"cluster\" {" "${@/#/$'\n'}" $'\n}' >override.tf && logged_in terraform apply -auto-approve; }
closed='settings = { backup = { url = "none" }, drain = { window_ms = 100 }, network = { http = { allow = ["10.100.0.5"] } } }'
for attempt in first second; do
    step "a list that forgets the operator stops the $attempt roll" fails "on port 7402 before.*closed_ports" with "$closed"
done
step "only one node has it" is 1 eval 'grep -l 10.100.0.5 "$work"/machine-*/root/etc/meridian/node.toml | wc -l'
for machine in 1 2 3; do inside "$machine" sh -c 'echo AllowTcpForwarding no >>/etc/ssh/sshd_config && systemctl reload ssh'; done
step "closed_ports lets it pass, also where sshd forbids tunnels" with "$closed" 'closed_ports = [7402]'
mv cluster lost-cluster
step "without the secrets, the plan fails" fails "lacks the secrets" terraform plan -input=false
mv lost-cluster cluster
step "destroy" terraform destroy -auto-approve
step "the cluster runs on" cluster/meridian status --wait healthy
mv cluster lost-cluster
make_secrets cluster >/dev/null
step "without the state and with other secrets, the module leaves the cluster alone" fails "10.3.0.5 has a cluster whose secrets" with "$closed"
cp lost-cluster/{ca.pem,ca-key.pem,operator-token} cluster
step "with the secrets, it adopts the cluster" with "$closed"
step "the flags are there" cluster/meridian get shop/production
for machine in 4 5 6; do boot "$machine"; done
known_hosts >known_hosts
sed -i 's/10\.1\./10.4./; s/10\.2\./10.5./; s/10\.3\./10.6./' main.tf
terraform state rm module.cluster >/dev/null
step "a directory gets no second cluster" fails "belongs to the cluster at" with "$closed"
step "former_addresses finds what the state has forgotten" with "$closed" 'former_addresses = ["10.1.0.5"]'
step "the flags have moved" cluster/meridian get shop/production
for machine in 1 2 3; do discard "$machine" && boot "$machine"; done
known_hosts >known_hosts
cp "$here/../../examples/hosts/main.tf" .
terraform state rm module.cluster >/dev/null
make_secrets second >/dev/null
step "a new state and another directory give an empty cluster" with 'directory = "second"'
discard_all

# --- The life of a cluster ---

install -D --mode 644 {"$here","$work/tests/hosts"}/main.tf
cd "$work/tests/hosts"
cp "$work/key" "the operator's %h \$key"
directory="$PWD/it's a \$(cluster) %d:1"
store=$work/store
# The application has a machine of its own, from which the test asks the cluster too.
connect 100
on_application=(ip netns exec machine-100)
as_client=("${on_application[@]}" env "MERIDIAN_CA=$store/ca.pem" "MERIDIAN_CLIENT_CERTIFICATE=$store/client.pem" "MERIDIAN_CLIENT_KEY=$store/client-key.pem")
# Clients know the machines from before and after the move.
endpoints=$(printf '%s=https://10.%s.0.5:7400\n' us-east 1 eu-west 2 ap-south 3 us-east 11 eu-west 12 ap-south 13 | paste -sd ,)
meridian() { "${as_client[@]}" "$binary" --endpoints "$endpoints" --token-file "$store/operator-token" "$@"; }
store_secrets() { mkdir -p "$store" && cp "$directory"/{*.pem,operator-token} "$store"; }
# The next apply has only the state, the configuration and these secrets.
secrets=()
fresh_runner() { rm -rf "$directory" && mkdir "$directory" && for name in "${secrets[@]}"; do cp "$store/$name" "$directory"; done; }
inputs() { printf '%s\n' 'module "cluster" {' 'ssh = merge(local.ssh, { bastion = "admin@10.9.0.5:2222" })' "$@" '}' >override.tf; }
nodes() { meridian status --output json | jq --raw-output "[.nodes[] | $1] | join(\" \")"; }
members() { nodes '"\(.id):\(.role)@\(.grpc_address | split(".")[1])"'; }
placement() { meridian placement show --output json | jq --raw-output '.regions | join(",")'; }
processes() { for machine; do inside "$machine" systemctl show --value --property InvocationID meridian; done; }
apply() { fresh_runner && terraform apply -input=false -auto-approve "$@"; }
again() { apply -replace=module.cluster.terraform_data.cluster; }

# Ctrl-C reaches the whole process group. Job control keeps the signal from being ignored in the background.
interrupt_at() {
    fresh_runner
    : >"$work/said"
    set -m
    terraform apply -input=false -auto-approve >"$work/said" 2>&1 &
    set +m
    until grep "$1" "$work/said"; do kill -0 $! && sleep 0.2 || { cat "$work/said"; return 1; }; done
    kill -INT -- "-$!" && ! wait $!
}

# Each argument is REGION=MACHINE,… for voters, or REGION+MACHINE for a learner.
declare_regions() {
    TF_VAR_regions=$(jq --null-input --compact-output --args '$ARGS.positional | map(capture("(?<name>.*)(?<sign>[=+])(?<all>.*)")
        | {(.name): {(if .sign == "=" then "voters" else "learners" end): (.all | split(",") | map(if . == "5" then "machine.5.test" else "10.\(.).0.5" end))}})
        | add' "$@")
}
export TF_VAR_regions TF_VAR_package=$work/previous.deb TF_VAR_settings='{}'

package "$work/previous.deb" "$previous"
for machine in 9 11 12 13; do boot "$machine"; done
declare_regions us-east=11 eu-west=12 ap-south=13
rm -r "$work/modules"
git -C "$here/../.." archive 6dc86929 modules | tar --extract --directory "$work"
terraform init >/dev/null
# As an editor on Windows saves it.
{ printf '\xef\xbb\xbf' && known_hosts | sed 's/$/\r/'; } >known_hosts
step "the module of 0.7.0 founds a cluster of the previous release" apply
store_secrets

# The application has an agent, and a publisher that counts up.
publish() {
    jq --argjson count "$1" '.flags.meridian_chaos = {state: "ENABLED", variants: {only: $count}, defaultVariant: "only"}' \
        "$sdks/flags.flagd.json" | meridian publish shop/live - --format flagd --deadline 30s &&
        echo "$1" >>"$work/published"
}
{ meridian project create shop && meridian env create shop/live && publish 1 && key=$(meridian key create shop/live); } >/dev/null 2>&1
export MERIDIAN_SDK_KEY=$key
MERIDIAN_ENDPOINTS=$endpoints "${as_client[@]}" "$binary" agent --cache-dir "$work/agent" --region ap-south 2>"$work/agent.log" &
eventually "${on_application[@]}" "$binary" health ready --admin 127.0.0.1:7403
CHAOS_HOST=127.0.0.1 CHAOS_END_FILE=$work/end "${on_application[@]}" "$python" "$sdks/application.py" flagd >"$work/seen" &
application=$!
(count=1 && until [ -e "$work/end" ]; do publish $((++count)) >"$work/publish.log" 2>&1 && sleep 1 || exit; done) &
publisher=$!
sdk_has() { [ "$(tail -n 2 "$work/seen" | head -n 1 | jq .meridian_chaos)" -ge "$1" ]; }
# The SDK gets a version that is published from now on.
sdk_follows() { eventually sdk_has $(($(tail -n 1 "$work/published") + 1)) || { cat "$work/publish.log" "$work/agent.log"; false; }; }
# An apply that must give these members.
gives() { apply && is "$1" members && meridian status --check && unchanged && sdk_follows; }
step "an SDK reads behind an agent" sdk_follows

rm -r "$work/modules"
cp --recursive "$here/../../modules" "$work"
inputs
nft 'table ip bastion { chain output { type filter hook output priority 0; oifname wan ip daddr != 10.9.0.5 drop; }; }'
step "the state of 0.7.0 needs its secrets" fails "lacks the secrets" apply
secrets=(ca.pem ca-key.pem operator-token)
before=$(processes 11 12 13)
replaces_nothing() { fresh_runner && terraform plan -input=false -out=plan && terraform show -json plan | jq --exit-status 'all(.resource_changes[].change.actions[]; IN("no-op", "update"))'; }
step "with them, its plan replaces nothing" replaces_nothing
step "one apply carries it over" gives "1:voter@13 2:voter@12 3:voter@11"
step "a forced run passes behind a bastion" again
step "no node was restarted, and the stored secrets work" eval 'is "$before" processes 11 12 13 && meridian whoami'
step "the operator's command works there too" "$directory/meridian" project create tunnel

cat >"$work/broken" <<SCRIPT
#!/bin/sh
case \$1 in
--version) echo meridian 9.0.0 ;;
check-config) ;;
serve) echo "out of order" >&2 && exit 1 ;;
*) exec '$binary' "\$@" ;;
esac
SCRIPT
chmod +x "$work/broken"
package "$work/other.deb" "$work/broken" other
package "$work/s390x.deb" "$work/broken" meridian s390x
package "$work/broken.deb" "$work/broken"
head -c 1000000 "$new" >"$work/cut.deb"
checking="FAILED: 10.13.0.5: upload and check"
step "another package is refused" fails "the package is other.*$checking" apply -var "package=$work/other.deb"
step "another architecture is refused" fails "the package is for s390x.*$checking" apply -var "package=$work/s390x.deb"
step "half a download is refused" fails "has no program that runs here|dpkg-deb.*$checking" apply -var "package=$work/cut.deb"
step "a wrong setting is refused" fails "events.sink_url.*$checking" apply -var 'settings={events={sink_url="nowhere"}}'
step "no node was restarted" is "$before" processes 11 12 13
step "a release that does not start stops the roll" fails "0.5: install the package and restart.*out of order" apply -var "package=$work/broken.deb"
step "two nodes were not touched" is 2 eval 'processes 11 12 13 | grep -cxF "$before"'
step "the earlier package mends it" gives "1:voter@13 2:voter@12 3:voter@11"

TF_VAR_package=$new
step "the upgrade is interrupted while it installs" interrupt_at "install the package and restart"
step "the cluster publishes meanwhile" sdk_follows
step "all nodes are in service" eventually is "serving serving serving" nodes .service
step "the upgrade goes on" gives "1:voter@13 2:voter@12 3:voter@11"
read -r _ version < <("$binary" --version)
step "all nodes run $version" is "$version $version $version" nodes '.software_version | split(" ")[0]'
step "the upgrade is finished" meridian upgrade finish

for machine in 1 2 3; do boot "$machine"; done
declare_regions us-east=1 eu-west=2 ap-south=3
step "new machines without their host keys are refused" fails "Host key verification failed.*FAILED: 10.3.0.5: log in" apply
known_hosts | sed '/^10\.1[123]\./d' >known_hosts
step "the move to them is interrupted" interrupt_at "give the vote of node"
inside 2 sh -c 'systemctl stop ssh && systemd-run --quiet --on-active=15 --timer-property=AccuracySec=1s systemctl start ssh'
step "it waits for SSH, and goes on without the former host keys" gives "4:voter@3 5:voter@2 6:voter@1"
for machine in 11 12 13; do discard "$machine"; done
for machine in 4 5 6; do boot "$machine"; done
known_hosts >known_hosts

# A list that stays as it is lets members change without restarts.
export TF_VAR_peers='["10.0.0.0/13"]'
TF_VAR_settings='{backup={url="file:///var/backups/meridian",interval_ms=10000}}'
meridian drain --region eu-west >/dev/null 2>&1
step "backups are turned on" apply
step "the operator's drain has stayed" eventually is "serving drained serving" nodes .service
meridian undrain --region eu-west >/dev/null 2>&1
step "the directory gets a backup" eventually compgen -G "$work/machine-*/root/var/backups/meridian/*.meridian"

serial() { "${on_application[@]}" openssl s_client -connect "10.$1.0.5:7400" -CAfile "$directory/ca.pem" -verify_hostname flags.example.com \
    -cert "$store/client.pem" -key "$store/client-key.pem" -verify_return_error </dev/null 2>/dev/null | openssl x509 -noout -serial; }
shows_its_file() { is "$(openssl x509 -noout -serial -in "$directory/node-$2/public.pem")" serial "$1"; }
renews() {
    local old
    old=$(serial 1) && sed -Ei 's/("certificate_renewal": ?")[0-9]{4}/\12001/' terraform.tfstate && gives "4:voter@3 5:voter@2 6:voter@1" &&
        eventually shows_its_file 1 6 && eventually shows_its_file 2 5 && eventually shows_its_file 3 4 && [ "$(serial 1)" != "$old" ]
}
before=$(processes 1 2 3)
step "certificates that are due are renewed" renews

meridian placement set ap-south,us-east,eu-west >/dev/null
declare_regions us-east=1 eu-west=2 ap-south=3 sa-east+4
step "adding a region is interrupted" interrupt_at "10.4.0.5: install the package"
step "a region with a learner is added" gives "4:voter@3 5:voter@2 6:voter@1 7:learner@4"
declare_regions us-east=1,5 eu-west=2 ap-south=3 sa-east=4
step "the learner and a new machine get votes" gives "4:voter@3 5:voter@2 6:voter@1 7:voter@4 8:voter@5"
declare_regions us-east=1 eu-west=2 ap-south=3 af-south+6
step "one apply removes two voters and a region, and adds another" gives "4:voter@3 5:voter@2 6:voter@1 9:learner@6"
step "the placement follows" is ap-south,us-east,eu-west,af-south placement
step "the removed nodes have stopped" eventually is $'failed\nfailed' eval 'inside 4 systemctl is-active meridian; inside 5 systemctl is-active meridian'
step "no other node was restarted" is "$before" processes 1 2 3

step "the leader is in ap-south" eventually is ap-south nodes 'select(.is_leader).region'
ip link set port-3 nomaster
declare_regions us-east=1 eu-west=2 ap-south=3 af-south+6
step "ap-south falls silent, and an apply names it" fails "take it out of regions.*FAILED: 10.3.0.5: log in" again
ip netns exec machine-9 nft 'table ip test { counter lost {}; chain output { type filter hook output priority 0; ip daddr 10.3.0.5 tcp flags syn counter name lost; }; }'
declare_regions us-east=1 eu-west=2 sa-east=4 af-south+6
step "another region replaces it, on the machine of a removed node" gives "5:voter@2 6:voter@1 9:learner@6 10:voter@4"
step "the apply has not tried to reach the lost machine" is 0 eval "ip netns exec machine-9 nft --json list counter ip test lost | jq '.nftables[1].counter.packets'"
step "the data of the removed node are kept" compgen -G "$work/machine-4/root/var/lib/meridian-removed-7-*/group-1"

discard 2
boot 2
known_hosts >known_hosts
step "a machine that is installed again gets a new node" gives "6:voter@1 9:learner@6 10:voter@4 11:voter@2"
declare_regions us-east=1 eu-west+2 sa-east=4 af-south=6
s3=http://10.100.0.5:9000
"${on_application[@]}" "$moto" --host 10.100.0.5 --port 9000 >"$work/moto.log" 2>&1 &
bucket() { "${on_application[@]}" curl --silent --fail --noproxy '*' "$@" "$s3/backups"; }
eventually bucket --request PUT
printf '%s\n' "AWS_ENDPOINT=$s3" AWS_ALLOW_HTTP=true AWS_REGION=us-east-1 AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=secret-of-s3 >s3.env
inputs 'environment_file = "s3.env"'
TF_VAR_settings='{limits={streams=40000},backup={url="s3://backups/acme",interval_ms=10000}}'
step "a vote moves, and a setting changes" gives "6:voter@1 9:voter@6 10:voter@4 11:learner@2"
step "the nodes have the setting" inside 1 sh -c 'meridian check-config /etc/meridian/node.toml | grep "limits.streams  *40000"'
step "S3 gets a backup" eventually eval 'bucket | grep "acme/acme-.*meridian"'

touch "$work/end"
published_all() { wait "$publisher" || { cat "$work/publish.log"; false; }; }
step "each of $(wc -l <"$work/published") publishes has succeeded" published_all
wait "$application"
step "the SDK has had no default, wrong or older value in $(jq --slurp 'map(.evaluations) | add' "$work/seen") evaluations" \
    jq --exit-status --slurp 'all(.meridian_chaos != null and .wrong == null) and (map(.meridian_chaos) | . == sort)' "$work/seen"
step "no machine was destroyed while it was a member" is 0 sort --unique was-member

# The way back from a lost majority, as the manual gives it.
for machine in 2 4 6; do discard "$machine"; done
for machine in 4 6; do boot "$machine"; done
known_hosts >known_hosts
declare_regions us-east=1 sa-east=4 af-south=6
step "a majority without its data is refused" fails "No majority of the voters answers" apply
recover() {
    local command=(meridian recover --data-dir /var/lib/meridian) phrase
    inside 1 systemctl stop meridian
    phrase=$(inside 1 "${command[@]}" 2>&1 </dev/null | sed -n 's/.*--confirm "\(.*\)".*/\1/p')
    inside 1 "${command[@]}" --confirm "$phrase" && inside 1 systemctl start meridian
}
step "the survivor recovers" recover
step "it gets two new voters" apply
step "three nodes vote" is "6:voter@1 12:voter@6 13:voter@4" members
step "they have the flags" meridian get shop/live

make_secrets "$work/new" >/dev/null
inputs 'environment_file = "s3.env"' 'secrets_generation = 2'
boot 2
known_hosts >known_hosts
declare_regions us-east=1 sa-east=4 af-south=2
step "lost secrets and a running machine are replaced at once" eval 'store=$work/new apply'
step "that machine has not got the new authority" cmp "$store/ca.pem" "$work/machine-6/root/etc/meridian/ca.pem"
discard 6
step "the former authority has ended" fails "certificate" meridian whoami
cp "$directory"/*.pem "$store"
step "the former token has ended" fails "token" meridian whoami
store_secrets
step "the new ones take a backup" meridian backup "$work/acme.backup"

for machine in 1 2 4; do discard "$machine" && boot "$machine"; done
known_hosts >known_hosts
step "empty machines get no empty cluster" fails "was founded, and none of these machines" apply
cp "$work/acme.backup" "$new" "$work/machine-1/root"
step "the manual's commands restore the backup" inside 1 sh -ec "PATH=/usr/sbin:/usr/bin; $(block sh)"
step "an apply makes a cluster of it" apply
step "it has the flags" meridian get shop/live

# A key is known by its third line, because all keys of a type begin alike.
finds_no() { grep --recursive --files-with-matches --fixed-strings --file "$@"; [ $? = 1 ]; }
{ cat "$directory/operator-token" && sed -n 3p "$directory/ca-key.pem"; } >"$work/secrets"
step "no machine has the token or the authority's key" finds_no "$work/secrets" "$work"/machine-*/root.upper/{etc,var,home}
sed --separate -n 3p "$directory"/node-*/*-key.pem "$work/key" >>"$work/secrets"
echo secret-of-s3 >>"$work/secrets"
step "the state has no token and no key" finds_no "$work/secrets" terraform.tfstate
