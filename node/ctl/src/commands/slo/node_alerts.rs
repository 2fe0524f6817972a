//! The conditions under which a single node or edge raises an alert.

pub(super) const PAGE: &str = "page";
pub(super) const TICKET: &str = "ticket";

pub(super) struct NodeAlert {
    /// Also the name of the runbook.
    pub(super) name: &'static str,
    pub(super) expr: &'static str,
    pub(super) lasts: &'static str,
    pub(super) severity: &'static str,
    /// Follows the node's address.
    pub(super) summary: &'static str,
}

pub(super) const NODE_ALERTS: &[NodeAlert] = &[
    NodeAlert {
        name: "MeridianNotReady",
        expr: "meridian_ready == 0 and meridian_service_state == 0",
        lasts: "5m",
        severity: TICKET,
        summary: "is not drained, and does not serve",
    },
    NodeAlert {
        name: "MeridianNodeStale",
        expr: "meridian_staleness_seconds > 10 and meridian_ready == 1",
        lasts: "5m",
        severity: TICKET,
        summary: "serves configs that may be outdated",
    },
    NodeAlert {
        name: "MeridianClockWrong",
        // Compares with the time of the scrape, which may be a minute before the evaluation.
        expr: "abs(timestamp(meridian_fresh_as_of_seconds) - meridian_fresh_as_of_seconds) > 10\n  \
               and meridian_staleness_seconds < 5 and meridian_raft_is_leader == 1",
        lasts: "5m",
        severity: TICKET,
        summary: "leads, and its clock differs from that of Prometheus",
    },
    NodeAlert {
        name: "MeridianDrainForgotten",
        expr: "meridian_service_state == 2",
        lasts: "1d",
        severity: TICKET,
        summary: "has been drained for a day",
    },
    NodeAlert {
        name: "MeridianCertificateExpires",
        // A short-lived certificate is fine while it is being renewed.
        expr: "meridian_tls_certificate_expiry_seconds - time() < 14 * 86400\n  \
               and meridian_tls_certificate_expiry_seconds == meridian_tls_certificate_expiry_seconds offset 2d",
        lasts: "15m",
        severity: TICKET,
        summary: "does not get a new {{ $labels.setting }}",
    },
    NodeAlert {
        name: "MeridianCertificateExpires",
        expr: "meridian_tls_certificate_expiry_seconds - time() < 3 * 86400\n  \
               and meridian_tls_certificate_expiry_seconds == meridian_tls_certificate_expiry_seconds offset 1d\n  \
               or meridian_tls_certificate_expiry_seconds - time() < 3600",
        lasts: "5m",
        severity: PAGE,
        summary: "needs a new {{ $labels.setting }} now",
    },
    NodeAlert {
        name: "MeridianCertificateUnusable",
        expr: "increase(meridian_tls_reload_failures_total[1h]) > 0",
        lasts: "1m",
        severity: TICKET,
        summary: "cannot use its new certificate",
    },
    NodeAlert {
        name: "MeridianPeersRefused",
        expr: "rate(meridian_tls_peers_refused_total[5m]) > 0",
        lasts: "15m",
        severity: TICKET,
        summary: "keeps refusing connections to its peer port",
    },
    NodeAlert {
        name: "MeridianDiskLow",
        // The threshold of the warning in `meridian doctor`.
        expr: "meridian_disk_free_bytes < 2 * meridian_data_bytes + 2 * 2^30",
        lasts: "15m",
        severity: TICKET,
        summary: "is running out of disk space",
    },
    NodeAlert {
        name: "MeridianReadOnly",
        expr: "max_over_time(meridian_read_only[1m]) == 1",
        lasts: "2m",
        severity: PAGE,
        summary: "cannot write to its disk, and serves from memory",
    },
    NodeAlert {
        name: "MeridianSnapshotPostponed",
        expr: "meridian_snapshot_postponed == 1",
        lasts: "5m",
        severity: PAGE,
        summary: "cannot write a snapshot, and its log keeps growing",
    },
    NodeAlert {
        name: "MeridianTwoHistories",
        expr: "max_over_time(meridian_rival_nodes[1m]) > 0",
        lasts: "1m",
        severity: PAGE,
        summary: "has found another history of its cluster, so a kill switch may miss clients",
    },
    NodeAlert {
        name: "MeridianEntriesLost",
        expr: "meridian_raft_voter_lost_entries == 1",
        lasts: "1m",
        severity: TICKET,
        summary: "has found that voter {{ or $labels.exported_node $labels.node }} has lost acknowledged entries",
    },
    NodeAlert {
        name: "MeridianStreamsNearLimit",
        expr: "meridian_config_streams > 0.8 * meridian_config_streams_limit",
        lasts: "15m",
        severity: TICKET,
        summary: "uses over 80% of limits.streams",
    },
    NodeAlert {
        name: "MeridianLightClientsRefused",
        // The range is shorter than the duration, so that one short wave does not page.
        expr: "sum by (job, instance, pod) (rate(meridian_admission_refusals_total{demand=\"light\"}[3m])) > 0",
        lasts: "5m",
        severity: PAGE,
        summary: "refuses clients that ask for no more than their fair share",
    },
    NodeAlert {
        name: "MeridianOverloaded",
        expr: "max by (job, instance, pod) (\n  meridian_admission_delivery_waiting > 0\n  \
               or rate(meridian_admission_shed_total[5m]) > 0\n  \
               or rate(meridian_admission_decisions_total{outcome=\"refused\"}[5m]) > 0\n  \
               or rate(meridian_admission_overflowed_total[5m]) > 0\n  \
               or rate(meridian_config_streams_refused_total[5m]) > 0\n  \
               or rate(meridian_listener_full_total[5m]) > 0\n  \
               or rate(meridian_listener_accept_errors_total[5m]) > 0\n)",
        lasts: "15m",
        severity: TICKET,
        summary: "keeps refusing or delaying clients at a limit",
    },
    NodeAlert {
        name: "MeridianConsistencyRefused",
        expr: "rate(meridian_demand_refused_total[5m]) > 0",
        lasts: "15m",
        severity: TICKET,
        summary: "keeps failing consistency requirements",
    },
    NodeAlert {
        name: "MeridianAccessDenied",
        // Scanners cause a few denials on any public port.
        expr: "rate(meridian_auth_denied_total[5m]) > 1",
        lasts: "15m",
        severity: TICKET,
        summary: "keeps denying access: {{ $labels.reason }}",
    },
    NodeAlert {
        name: "MeridianCountersUnsaved",
        expr: "rate(meridian_local_store_errors_total[5m]) > 0",
        lasts: "15m",
        severity: TICKET,
        summary: "cannot save its local counters",
    },
    NodeAlert {
        name: "MeridianEventsWait",
        expr: "rate(meridian_events_failed_attempts_total[5m]) > 0",
        lasts: "15m",
        severity: TICKET,
        summary: "cannot deliver the events on its disk",
    },
    NodeAlert {
        name: "MeridianEventsLost",
        expr: r#"increase(meridian_events_dropped_total{reason!="Public"}[15m]) > 0"#,
        lasts: "1m",
        severity: TICKET,
        summary: "has dropped events that it had acknowledged",
    },
    NodeAlert {
        name: "MeridianEventsRefused",
        expr: r#"rate(meridian_events_refused_total{reason!="Public"}[5m]) > 0"#,
        lasts: "2m",
        severity: TICKET,
        summary: "refuses the events of servers",
    },
    NodeAlert {
        name: "MeridianSpansDropped",
        expr: "rate(meridian_telemetry_spans_dropped_total[5m]) > 0",
        lasts: "15m",
        severity: TICKET,
        summary: "keeps dropping spans",
    },
];
