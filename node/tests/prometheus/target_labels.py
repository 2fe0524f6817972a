"""Rule tests for promtool: each fault raises its alerts and no others, whatever labels the targets have."""

DAY = 86400
# The labels that scrape configurations add to node N.
TARGETS = {
    "community chart": "job=kubernetes-pods instance=10.0.0.N:7403 namespace=config pod=pod-N node=machine-N meridian_region=rN",
    "operator": "job=config/meridian instance=10.0.0.N:7403 namespace=config pod=pod-N container=meridian endpoint=admin",
    "EC2": "job=ec2 instance=10.0.0.N:7403 instance_id=i-N region=aws-N zone=zone-N role=server cluster_id=account-N",
}
# This configuration keeps a metric's label where the target has the same one.
HONOR_LABELS = "community chart"

EXPIRY = "tls_certificate_expiry_seconds setting=tls.certificate_file"
ANSWERS = "raft_follower_answers node={} region=r role=voter".format
REFUSALS = "admission_refusals_total demand={} limit={}".format
# Series as `start+step`, with a step of one minute.
HEALTHY = {
    "raft_is_leader": 0,
    "raft_term": 3,
    "ready": 1,
    "service_state": 0,
    "staleness_seconds": 0.1,
    "fresh_as_of_seconds": "0+60",
    "backup_last_success_seconds": 0,
    "backup_interval_seconds": 60,
    "config_streams": 10,
    "config_streams_limit": 100,
    "data_bytes": 2**30,
    "disk_free_bytes": 2**33,
    "auth_denied_total reason=Unknown": "0+5",
    EXPIRY: 7 * DAY,
}
LEADER = HEALTHY | {"raft_is_leader": 1, "backup_last_success_seconds": "0+60"} | {ANSWERS(node): 1 for node in range(2, 6)}
# The alerts that fire when these series of the leader change.
FAULTS: list[tuple[str, dict]] = [
    ("", {}),
    ("", {"ready": 0, "service_state": 2}),
    ("NoLeader", {"raft_is_leader": 0}),
    ("VoterSilent", {ANSWERS(2): 0}),
    ("VoterSilent NoSpareVoter", {ANSWERS(2): 0, ANSWERS(3): 0}),
    ("", {"member_current node=2": 0, "member_current node=3": 1}),
    ("VoterSilent", {ANSWERS(2): 0, "member_current node=2": 0}),
    ("VoterSilent NoSpareVoter", {ANSWERS(2): 0, "member_current node=3": 0}),
    ("ReplicaBehind", {"raft_follower_lag_entries node=2 region=r role=voter": 5000}),
    ("Elections", {"raft_term": "3+1"}),
    ("BackupOld", {"backup_last_success_seconds": 0}),
    ("NotReady", {"ready": 0}),
    ("NodeStale", {"staleness_seconds": "0+60", "fresh_as_of_seconds": 0}),
    ("ClockWrong", {"fresh_as_of_seconds": "30+60"}),
    ("CertificateExpires", {EXPIRY: 3000}),
    ("CertificateUnusable", {"tls_reload_failures_total": "0 1+0"}),
    ("PeersRefused", {"tls_peers_refused_total": "0+60"}),
    ("DiskLow", {"disk_free_bytes": 2**31}),
    ("ReadOnly", {"read_only": 1}),
    ("SnapshotPostponed", {"snapshot_postponed": 1}),
    ("TwoHistories", {"rival_nodes": 1}),
    ("EntriesLost", {"raft_voter_lost_entries node=2": 1}),
    ("StreamsNearLimit", {"config_streams": 90}),
    ("Overloaded", {"admission_decisions_total limit=key outcome=refused": "0+9", "admission_delivery_waiting": 4}),
    ("LightClientsRefused", {REFUSALS("light", "key"): "0+1", REFUSALS("light", "total"): "0+1"}),
    # A contained loop, and one wave of light clients six minutes ago.
    ("", {REFUSALS("heavy", "key"): "0+60000", REFUSALS("light", "key"): "0x23 500+0"}),
    ("ConsistencyRefused", {"demand_refused_total kind=staleness": "0+9"}),
    ("AccessDenied", {"auth_denied_total reason=Unknown": "0+600"}),
    ("CountersUnsaved", {"local_store_errors_total": "0+9"}),
    ("SpansDropped", {"telemetry_spans_dropped_total reason=full": "0+9"}),
]


def scraped(discovery, cluster, node, metrics, steps=30):
    """Yields the series as Prometheus stores them."""
    target = dict(pair.split("=") for pair in TARGETS[discovery].replace("N", str(node)).split())
    for metric, values in (metrics | {f"build_info cluster_id={cluster} node_id={node} region=r zone=a": 1}).items():
        name, *pairs = metric.split()
        labels = dict(target)
        for label, value in (pair.split("=") for pair in pairs):
            labels[f"exported_{label}" if label in target and discovery != HONOR_LABELS else label] = value
        selector = ",".join(f'{label}="{value}"' for label, value in labels.items())
        yield {"series": f"meridian_{name}{{{selector}}}", "values": f"{values}x{steps}"}


def test(name, series, alerts, interval, at):
    samples = [{"labels": f'{{alertname="Meridian{alert}",cluster_id="{cluster}"}}', "value": 1} for cluster, alert in alerts]
    query = {"expr": 'count by (alertname, cluster_id) (ALERTS{alertstate="firing"})', "eval_time": at, "exp_samples": samples}
    return {"name": name, "interval": interval, "input_series": series, "promql_expr_test": [query]}


def faults(discovery):
    """One Prometheus reads a cluster for each fault, and one that vanishes."""
    series, alerts = list(scraped(discovery, "gone", 99, LEADER, steps=2)), [("gone", "NoLeader")]
    for cluster, (names, changes) in enumerate(FAULTS):
        series += scraped(discovery, cluster, 2 * cluster, LEADER | changes)
        series += scraped(discovery, cluster, 2 * cluster + 1, HEALTHY)
        alerts += [(cluster, name) for name in names.split()]
    return test(discovery, series, alerts, "1m", "30m")


def days():
    series = []
    clusters = {"drained": {"service_state": 2}, "renewed": {EXPIRY: f"{7 * DAY}+3600"}, "forgotten": {EXPIRY: 7 * DAY}}
    for node, (cluster, metrics) in enumerate(clusters.items()):
        series += scraped("EC2", cluster, node, metrics | {"raft_is_leader": 1}, steps=55)
    return test("days", series, [("drained", "DrainForgotten"), ("forgotten", "CertificateExpires")], "1h", "55h")


TESTS_BY_INTERVAL = {"3m": [faults(discovery) for discovery in TARGETS], "5h": [days()]}
