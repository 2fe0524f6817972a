import json

PAGE = "docs/tasks/two-regions.md"
HAS_ELECTIONS = True
MACHINES = {"node-3": "10.3.0.5"}
FOUNDERS = {1: "us-east/a", 2: "us-east/b", 3: "us-west/a"}


def prepare(site):
    nodes = " ".join(f"--node {id}={place}@10.{id}.0.5" for id, place in FOUNDERS.items())
    made = json.loads(site.run(f"meridian init cluster --cluster-id acme --join-token {nodes} --output json 2>/dev/null"))
    endpoints = ",".join(f"https://10.{id}.0.5:7400" for id in FOUNDERS)
    site.run(f"export MERIDIAN_ENDPOINTS={endpoints} MERIDIAN_TOKEN={made['operator_token']} MERIDIAN_CA={made['ca_file']}")
    for id in FOUNDERS:
        site.run(f"scp -r cluster/node-{id} root@10.{id}.0.5:/etc/meridian")
        site.run("chown -R meridian /etc/meridian && systemctl enable --now meridian", on=f"node-{id}")
