//! Prometheus alert rules for a cluster's objectives. The text form is YAML.
//!
//! These are multi-window burn rate alerts on a 30-day error budget. The long window filters out short
//! spikes, and the short window ends the alert when the errors stop. Nodes apply the same rules to
//! themselves.

use std::io::{self, Write};

use meridian_client::proto::admin::Objective;
use serde::Serialize;

use super::node_alerts::{NODE_ALERTS, PAGE, TICKET};
use crate::view::View;

const BURN_RATES: [BurnRate; 3] = [
    BurnRate { factor: 14.4, long: "1h", short: "5m", severity: PAGE },
    BurnRate { factor: 6.0, long: "6h", short: "30m", severity: PAGE },
    BurnRate { factor: 1.0, long: "3d", short: "6h", severity: TICKET },
];

/// Prevents alerts at low traffic, where a single error is a large share.
const MIN_ERRORS: u32 = 10;

struct BurnRate {
    factor: f64,
    long: &'static str,
    short: &'static str,
    severity: &'static str,
}

/// Each objective with its alert name and summary. The alert name is also the runbook's name.
const OBJECTIVES: [(&str, &str, &str); 6] = [
    ("reads", "MeridianReadsFail", "answers to readers fail"),
    ("latency", "MeridianReadsSlow", "reads are answered late"),
    ("freshness", "MeridianStale", "nodes miss what was committed"),
    ("propagation", "MeridianReleasesLate", "new versions reach clients late"),
    ("reachability", "MeridianRegionUnreachable", "the region does not answer others"),
    ("changes", "MeridianChangesFail", "changes cannot be made"),
];

#[derive(Serialize)]
pub(crate) struct Rules {
    groups: Vec<Group>,
}

#[derive(Serialize)]
struct Group {
    name: &'static str,
    rules: Vec<Rule>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Rule {
    Record {
        record: String,
        expr: String,
    },
    Alert {
        alert: &'static str,
        expr: String,
        #[serde(rename = "for", skip_serializing_if = "Option::is_none")]
        lasts: Option<&'static str>,
        labels: Labels,
        annotations: Annotations,
    },
}

#[derive(Serialize)]
struct Labels {
    severity: &'static str,
}

#[derive(Serialize)]
struct Annotations {
    summary: String,
    runbook_url: String,
    /// The command that prints the runbook. It works while every node is down.
    runbook: String,
}

impl Rule {
    fn alert(
        alert: &'static str,
        expr: String,
        lasts: Option<&'static str>,
        severity: &'static str,
        summary: &str,
        runbooks: &str,
    ) -> Self {
        let annotations = Annotations {
            summary: summary.to_owned(),
            runbook_url: format!("{runbooks}/{alert}.md"),
            runbook: format!("meridian help {alert}"),
        };
        Self::Alert { alert, expr, lasts, labels: Labels { severity }, annotations }
    }
}

impl Rules {
    /// `runbooks` is the base URL for the alerts' links.
    pub(crate) fn new(objectives: &[Objective], runbooks: &str) -> Self {
        let runbooks = runbooks.trim_end_matches('/');
        let alerts = objectives.iter().flat_map(|objective| {
            let known = OBJECTIVES.iter().find(|(slo, ..)| *slo == objective.slo);
            known
                .map(|(slo, alert, text)| objective_alerts(slo, alert, text, objective, runbooks))
                .into_iter()
                .flatten()
        });
        Self {
            groups: vec![
                Group { name: "meridian-slo", rules: shares().chain(alerts).collect() },
                Group { name: "meridian-cluster", rules: cluster(runbooks) },
                Group { name: "meridian-nodes", rules: nodes(runbooks) },
            ],
        }
    }
}

/// Adds the cluster id, which only `meridian_build_info` has. Without that metric all nodes count as one
/// cluster.
fn with_cluster_id(series: &str) -> String {
    let info = own_label("meridian_build_info", "cluster_id");
    format!(
        "{series}\n    * on (job, instance, pod) group_left (cluster_id)\n    max by (job, instance, pod, cluster_id) \
         ({info})\n  or ignoring (cluster_id) {series}"
    )
}

/// Restores a metric's label, which Prometheus renames to `exported_…` if the target has the same label.
fn own_label(series: &str, label: &str) -> String {
    format!("label_replace({series}, \"{label}\", \"$1\", \"exported_{label}\", \"(.+)\")")
}

/// Aggregates a metric by cluster and by the labels that nodes give it. Target labels such as `zone` are
/// dropped, because they may differ within a cluster.
fn aggregate(function: &str, labels: &[&str], metric: &str) -> String {
    let renamed = labels.iter().fold(with_cluster_id(metric), |series, label| own_label(&series, label));
    let by = [&["cluster_id"][..], labels].concat().join(", ");
    format!("{function} by ({by}) (\n  {renamed}\n)")
}

/// The recording rules that the alerts of all objectives use.
fn shares() -> impl Iterator<Item = Rule> {
    const EVENTS: &str = "meridian_slo_events_total";
    let sum = |metric: String| aggregate("sum", &["slo", "region"], &metric);
    let shares = ["5m", "30m", "1h", "6h", "3d"].map(|window| Rule::Record {
        record: format!("meridian:slo_errors:ratio_rate{window}"),
        expr: format!(
            "{}\n/ {}",
            sum(format!("rate({EVENTS}{{outcome=\"bad\"}}[{window}])")),
            sum(format!("rate({EVENTS}[{window}])"))
        ),
    });
    let errors = BURN_RATES.map(|BurnRate { long, .. }| Rule::Record {
        record: format!("meridian:slo_errors:increase{long}"),
        expr: sum(format!("increase({EVENTS}{{outcome=\"bad\"}}[{long}])")),
    });
    shares.into_iter().chain(errors)
}

/// The page and the ticket alert of one objective.
fn objective_alerts(
    slo: &str,
    alert: &'static str,
    text: &str,
    objective: &Objective,
    runbooks: &str,
) -> impl Iterator<Item = Rule> {
    let allowed = f64::from(objective.allowed_per_million) / 1e6;
    let is_passed = |BurnRate { factor, long, short, .. }: &BurnRate| {
        let share = |window| {
            format!("meridian:slo_errors:ratio_rate{window}{{slo=\"{slo}\"}} > {factor} * {allowed}")
        };
        let errors = format!("meridian:slo_errors:increase{long}{{slo=\"{slo}\"}} >= {MIN_ERRORS}");
        format!("(\n  {}\n  and {}\n  and {errors}\n)", share(long), share(short))
    };
    let rules = [PAGE, TICKET].map(|severity| {
        let rates = BURN_RATES.iter().filter(|rate| rate.severity == severity);
        let expr = rates.map(is_passed).collect::<Vec<_>>().join(" or ");
        let summary = format!("{{{{ $labels.region }}}}: {text}, faster than promised");
        Rule::alert(alert, expr, None, severity, &summary, runbooks)
    });
    rules.into_iter()
}

/// Alerts on cluster health, which the objectives would reveal too late.
fn cluster(runbooks: &str) -> Vec<Rule> {
    const REVERTS: &str = "increase(meridian_rollouts_ended_total{result=\"reverted\"}[1h])";
    const INTERVENTIONS: &str = "increase(meridian_rollouts_interventions_total[1h])";
    const VOTERS: &str = "meridian:follower_answers:max{role=\"voter\"}";
    // More than one node may have led within a scrape: each follower counts once.
    let followers = |metric| aggregate("max", &["node", "region", "role"], metric);
    let record = |record: &str, expr: String| Rule::Record { record: record.to_owned(), expr };
    let alert = |alert, expr: &str, lasts, severity, summary: &str| {
        Rule::alert(alert, expr.to_owned(), Some(lasts), severity, summary, runbooks)
    };
    vec![
        record("meridian:leaders:max", aggregate("max", &[], "meridian_raft_is_leader")),
        record("meridian:follower_answers:max", followers("meridian_raft_follower_answers")),
        record("meridian:follower_lag_entries:max", followers("meridian_raft_follower_lag_entries")),
        record("meridian:voters_silent:count", format!("sum by (cluster_id, role) ({VOTERS} == bool 0)")),
        record("meridian:member_current:min", aggregate("min", &["node"], "meridian_member_current")),
        record(
            "meridian:voters_stale:count",
            format!(
                "count by (cluster_id, role) (\n  {VOTERS} == 1\n  and on (cluster_id, node) meridian:member_current:min == 0\n)"
            ),
        ),
        record(
            "meridian:voters_not_current:count",
            "meridian:voters_silent:count + meridian:voters_stale:count\n  or meridian:voters_silent:count"
                .to_owned(),
        ),
        // The number of followers that can fail without losing the quorum.
        record("meridian:voters_spare:count", format!("floor(count by (cluster_id, role) ({VOTERS}) / 2)")),
        record("meridian:raft_term:max", aggregate("max", &[], "meridian_raft_term")),
        record(
            "meridian:backup_last_success:max",
            aggregate("max", &[], "meridian_backup_last_success_seconds"),
        ),
        record("meridian:backup_interval:max", aggregate("max", &[], "meridian_backup_interval_seconds")),
        alert(
            "MeridianNoLeader",
            // The last term finds a cluster that vanished while another one still reports.
            "meridian:leaders:max == 0\n  or absent(meridian_raft_is_leader)\n  \
             or (max_over_time(meridian:leaders:max[1d]) unless meridian:leaders:max and on () meridian:leaders:max)",
            "1m",
            PAGE,
            "no node reports that it leads: nothing can be published",
        ),
        alert(
            "MeridianNoSpareVoter",
            "meridian:voters_not_current:count > 0\n  and meridian:voters_not_current:count >= meridian:voters_spare:count",
            "1m",
            PAGE,
            "if one more voter is lost, nothing can be published",
        ),
        alert(
            "MeridianVoterSilent",
            "meridian:voters_silent:count > 0",
            "5m",
            TICKET,
            "voters that do not answer the leader: {{ $value }}",
        ),
        alert(
            "MeridianElections",
            "changes(meridian:raft_term:max[10m]) > 2",
            "10m",
            TICKET,
            "the voters keep electing new leaders",
        ),
        alert(
            "MeridianBackupOld",
            // Looks back, because a node forgets its last backup when it restarts.
            "time() - max_over_time(meridian:backup_last_success:max[15d]) > 2 * meridian:backup_interval:max",
            "15m",
            TICKET,
            "no backup has succeeded for two intervals",
        ),
        alert(
            "MeridianReplicaBehind",
            "meridian:follower_lag_entries:max > 1000\n  and meridian:follower_answers:max == 1",
            "10m",
            TICKET,
            "node {{ $labels.node }} in {{ $labels.region }} answers, and does not catch up",
        ),
        alert(
            "MeridianRolloutHeld",
            &format!("{} >= 900", aggregate("max", &[], "meridian_rollouts_longest_hold_seconds")),
            "0m",
            TICKET,
            "a rollout has been held for 15 minutes, and blocks other changes of its environment",
        ),
        alert(
            "MeridianConfigRejected",
            &format!("{} > 0", aggregate("max", &[], "meridian_config_rejecting_clients")),
            "5m",
            TICKET,
            "clients reject a served config, and have none after a restart: meridian status says whether to roll back",
        ),
        alert(
            "MeridianMirrorBehind",
            &format!(
                "{} >= 300\nor {} >= 3600",
                aggregate("max", &[], "meridian_mirrors_behind_seconds"),
                aggregate("max", &[], "meridian_mirrors_paused_seconds")
            ),
            "0m",
            TICKET,
            "an environment does not follow its source, so turning a flag off there may have no effect",
        ),
        alert(
            "MeridianRolloutReverted",
            &format!("{} > 0", aggregate("max", &["signal"], REVERTS)),
            "0m",
            TICKET,
            "the guard {{ $labels.signal }} has reverted a rollout",
        ),
        alert(
            "MeridianAutomationIntervened",
            &format!("{} > 0", aggregate("max", &["action"], INTERVENTIONS)),
            "0m",
            TICKET,
            "the cluster has made an automatic {{ $labels.action }}",
        ),
        alert(
            "MeridianStopRefused",
            &format!("{} > 0", aggregate("max", &[], "increase(meridian_rollouts_refused_stops_total[1h])")),
            "0m",
            PAGE,
            "an alert has tried to stop a flag, and the flag is still on",
        ),
    ]
}

fn nodes(runbooks: &str) -> Vec<Rule> {
    let rules = NODE_ALERTS.iter().map(|it| {
        let summary = format!("{{{{ $labels.instance }}}} {}", it.summary);
        Rule::alert(
            it.name,
            with_cluster_id(&format!("({})", it.expr)),
            Some(it.lasts),
            it.severity,
            &summary,
            runbooks,
        )
    });
    rules.collect()
}

impl View for Rules {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        writeln!(to, "groups:")?;
        for Group { name, rules } in &self.groups {
            writeln!(to, "  - name: {name}\n    rules:")?;
            for rule in rules {
                match rule {
                    Rule::Record { record, expr } => {
                        writeln!(to, "      - record: {record}")?;
                        block(to, expr)?;
                    }
                    Rule::Alert { alert, expr, lasts, labels, annotations } => {
                        writeln!(to, "      - alert: {alert}")?;
                        block(to, expr)?;
                        if let Some(lasts) = lasts {
                            writeln!(to, "        for: {lasts}")?;
                        }
                        writeln!(to, "        labels:\n          severity: {}", labels.severity)?;
                        writeln!(to, "        annotations:")?;
                        writeln!(to, "          runbook: {}", annotations.runbook)?;
                        // A JSON string is valid YAML for any content.
                        writeln!(to, "          summary: {}", serde_json::to_string(&annotations.summary)?)?;
                        writeln!(
                            to,
                            "          runbook_url: {}",
                            serde_json::to_string(&annotations.runbook_url)?
                        )?;
                    }
                }
            }
        }
        Ok(())
    }
}

fn block(to: &mut dyn Write, expr: &str) -> io::Result<()> {
    writeln!(to, "        expr: |-")?;
    expr.lines().try_for_each(|line| writeln!(to, "          {line}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    fn rules() -> serde_json::Value {
        let objectives = OBJECTIVES.map(|(slo, ..)| Objective {
            slo: slo.to_owned(),
            allowed_per_million: 100,
            ..Objective::default()
        });
        serde_json::to_value(Rules::new(&objectives, "https://wiki.example/alerts/")).unwrap()
    }

    fn alerts(rules: &serde_json::Value) -> Vec<&serde_json::Value> {
        let groups = rules["groups"].as_array().unwrap().iter();
        groups
            .flat_map(|group| group["rules"].as_array().unwrap())
            .filter(|rule| rule["alert"].is_string())
            .collect()
    }

    #[test]
    fn alerts_match_runbooks() {
        let rules = rules();
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operations/alerts");
        let pages = std::fs::read_dir(&directory).unwrap().map(|page| page.unwrap().file_name());
        let pages: BTreeSet<String> = pages.map(|name| name.into_string().unwrap()).collect();
        let linked = alerts(&rules).into_iter().map(|alert| {
            let url = alert["annotations"]["runbook_url"].as_str().unwrap();
            url.strip_prefix("https://wiki.example/alerts/").unwrap().to_owned()
        });
        assert_eq!(linked.collect::<BTreeSet<_>>(), pages);
    }

    #[test]
    fn alert_uses_two_windows_and_minimum_errors() {
        let rules = rules();
        let reads = alerts(&rules)[0];
        assert_eq!(
            (&reads["alert"], &reads["labels"]["severity"]),
            (&"MeridianReadsFail".into(), &PAGE.into())
        );
        let expr = reads["expr"].as_str().unwrap();
        for part in [
            r#"meridian:slo_errors:ratio_rate1h{slo="reads"} > 14.4 * 0.0001"#,
            r#"meridian:slo_errors:ratio_rate5m{slo="reads"} > 14.4 * 0.0001"#,
            r#"meridian:slo_errors:increase1h{slo="reads"} >= 10"#,
            r#"meridian:slo_errors:ratio_rate6h{slo="reads"} > 6 * 0.0001"#,
        ] {
            assert!(expr.contains(part), "{part} is not in {expr}");
        }
    }
}
