# Tests when the cluster alerts fire.
rule_files: [rules.yml]
evaluation_interval: 1m
tests:
  # Node 1 leads for ten minutes; then there is no leader.
  - interval: 1m
    input_series:
      - {series: 'meridian_raft_is_leader{instance="1"}', values: '1x10 0x20'}
      - {series: 'meridian_raft_is_leader{instance="2"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 10m, alertname: MeridianNoLeader, exp_alerts: []}
      - eval_time: 15m
        alertname: MeridianNoLeader
        exp_alerts: &no_leader
          - exp_labels: {severity: page}
            exp_annotations:
              summary: "no node reports that it leads: nothing can be published"
              runbook_url: docs/operations/alerts/MeridianNoLeader.md
              runbook: meridian help MeridianNoLeader

  # No node reports metrics.
  - interval: 1m
    input_series: [{series: 'up{job="other"}', values: '1x10'}]
    alert_rule_test:
      - {eval_time: 5m, alertname: MeridianNoLeader, exp_alerts: *no_leader}

  # One of five voters falls silent, and another after twenty minutes. Neither a former leader's samples nor a learner count.
  - interval: 1m
    input_series:
      - {series: 'meridian_raft_follower_answers{instance="1",node="2",region="a",role="voter"}', values: '1 0x60'}
      - {series: 'meridian_raft_follower_answers{instance="1",node="3",region="b",role="voter"}', values: '1x20 0x40'}
      - {series: 'meridian_raft_follower_answers{instance="1",node="4",region="b",role="voter"}', values: '1x60'}
      - {series: 'meridian_raft_follower_answers{instance="1",node="5",region="c",role="voter"}', values: '1x60'}
      - {series: 'meridian_raft_follower_answers{instance="5",node="4",region="b",role="voter"}', values: '1x3 stale'}
      - {series: 'meridian_raft_follower_answers{instance="1",node="6",region="c",role="learner"}', values: '0x60'}
    alert_rule_test:
      - {eval_time: 15m, alertname: MeridianNoSpareVoter, exp_alerts: []}
      - eval_time: 15m
        alertname: MeridianVoterSilent
        exp_alerts:
          - exp_labels: {severity: ticket, role: voter}
            exp_annotations:
              summary: "voters that do not answer the leader: 1"
              runbook_url: docs/operations/alerts/MeridianVoterSilent.md
              runbook: meridian help MeridianVoterSilent
      - eval_time: 30m
        alertname: MeridianNoSpareVoter
        exp_alerts:
          - exp_labels: {severity: page, role: voter}
            exp_annotations:
              summary: if one more voter is lost, nothing can be published
              runbook_url: docs/operations/alerts/MeridianNoSpareVoter.md
              runbook: meridian help MeridianNoSpareVoter

  # Node 2 falls behind and answers; node 3 falls behind because it is gone, which is another alert.
  - interval: 1m
    input_series:
      - {series: 'meridian_raft_follower_lag_entries{instance="1",node="2",region="a",role="voter"}', values: '0 5000x60'}
      - {series: 'meridian_raft_follower_answers{instance="1",node="2",region="a",role="voter"}', values: '1x60'}
      - {series: 'meridian_raft_follower_lag_entries{instance="1",node="3",region="b",role="voter"}', values: '0 5000x60'}
      - {series: 'meridian_raft_follower_answers{instance="1",node="3",region="b",role="voter"}', values: '0x60'}
    alert_rule_test:
      - {eval_time: 5m, alertname: MeridianReplicaBehind, exp_alerts: []}
      - eval_time: 15m
        alertname: MeridianReplicaBehind
        exp_alerts:
          - exp_labels: {severity: ticket, node: "2", region: a, role: voter}
            exp_annotations:
              summary: node 2 in a answers, and does not catch up
              runbook_url: docs/operations/alerts/MeridianReplicaBehind.md
              runbook: meridian help MeridianReplicaBehind

  # A healthy cluster whose targets have extra labels, like Kubernetes pods. Node 1 reports on nodes with other labels.
  - interval: 1m
    input_series:
      - {series: 'meridian_raft_is_leader{job="kubernetes-pods",instance="1",pod="us-0",meridian_region="us-east"}', values: '1x30'}
      - {series: 'meridian_raft_is_leader{job="kubernetes-pods",instance="2",pod="eu-0",meridian_region="eu-west"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 10m, alertname: MeridianNoLeader, exp_alerts: []}

  # A target has a label that the metric has too. One of five voters is silent.
  - interval: 1m
    input_series:
      - {series: 'meridian_raft_follower_answers{instance="1",node="machine-a",exported_node="2",region="a",role="voter"}', values: '0x30'}
      - {series: 'meridian_raft_follower_answers{instance="1",node="machine-a",exported_node="3",region="b",role="voter"}', values: '1x30'}
      - {series: 'meridian_raft_follower_answers{instance="1",node="machine-a",exported_node="4",region="b",role="voter"}', values: '1x30'}
      - {series: 'meridian_raft_follower_answers{instance="1",node="machine-a",exported_node="5",region="c",role="voter"}', values: '1x30'}
      - {series: 'meridian_slo_events_total{instance="1",region="a",exported_region="gone",slo="reachability",outcome="bad"}', values: '0+60x30'}
    alert_rule_test:
      - {eval_time: 15m, alertname: MeridianNoSpareVoter, exp_alerts: []}
    promql_expr_test:
      - expr: meridian:slo_errors:ratio_rate5m
        eval_time: 15m
        exp_samples: [{labels: 'meridian:slo_errors:ratio_rate5m{slo="reachability",region="gone"}', value: 1}]

  # One Prometheus reads two clusters, and one of them has no leader.
  - interval: 1m
    input_series:
      - {series: 'meridian_raft_is_leader{instance="1"}', values: '1x30'}
      - {series: 'meridian_raft_is_leader{instance="2"}', values: '0x30'}
      - {series: 'meridian_build_info{instance="1",cluster_id="acme",node_id="1"}', values: '1x30'}
      - {series: 'meridian_build_info{instance="2",cluster_id="acme-test",node_id="1"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 15m
        alertname: MeridianNoLeader
        exp_alerts:
          - exp_labels: {severity: page, cluster_id: acme-test}
            exp_annotations:
              summary: "no node reports that it leads: nothing can be published"
              runbook_url: docs/operations/alerts/MeridianNoLeader.md
              runbook: meridian help MeridianNoLeader
