//! Prometheus alert rules for a cluster's objectives. The text form is YAML.
//!
//! These are multi-window burn rate alerts on a 30-day error budget. The long window filters out short
//! spikes, and the short window ends the alert when the errors stop. Nodes apply the same rules to
//! themselves.

use std::io::{self, Write};

use meridian_client::proto::admin::Objective;
use serde::Serialize;

use crate::view::View;

const BURN_RATES: [BurnRate; 3] = [
    BurnRate { factor: 14.4, long: "1h", short: "5m", severity: PAGE },
    BurnRate { factor: 6.0, long: "6h", short: "30m", severity: PAGE },
    BurnRate { factor: 1.0, long: "3d", short: "6h", severity: TICKET },
];

const PAGE: &str = "page";
const TICKET: &str = "ticket";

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
    ("propagation", "MeridianReleasesLate", "releases reach readers late"),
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
            ],
        }
    }
}

/// Aggregates a metric by cluster and by the labels that nodes give it.
///
/// Target labels such as `zone` are dropped, because they may differ within a cluster. If a target has a
/// label of the same name, Prometheus renames the metric's to `exported_…`. Only `meridian_build_info` has
/// the cluster id; without that metric all nodes count as one cluster.
fn aggregate(function: &str, labels: &[&str], metric: &str) -> String {
    let named = format!(
        "{metric}\n    * on (job, instance, pod) group_left (cluster_id)\n    max by (job, instance, pod, cluster_id) \
         (meridian_build_info)\n  or ignoring (cluster_id) {metric}"
    );
    let renamed = labels.iter().fold(named, |series, label| {
        format!("label_replace({series}, \"{label}\", \"$1\", \"exported_{label}\", \"(.+)\")")
    });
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
        Rule::Alert {
            alert,
            expr: rates.map(is_passed).collect::<Vec<_>>().join(" or "),
            lasts: None,
            labels: Labels { severity },
            annotations: Annotations {
                summary: format!("{{{{ $labels.region }}}}: {text}, faster than promised"),
                runbook_url: format!("{runbooks}/{alert}.md"),
            },
        }
    });
    rules.into_iter()
}

/// Alerts on cluster health, which the objectives would reveal too late.
fn cluster(runbooks: &str) -> Vec<Rule> {
    const VOTERS: &str = "meridian:follower_answers:max{role=\"voter\"}";
    // More than one node may have led within a scrape: each follower counts once.
    let followers = |metric| aggregate("max", &["node", "region", "role"], metric);
    let record = |record: &str, expr: String| Rule::Record { record: record.to_owned(), expr };
    let alert = |alert, expr: &str, lasts, severity, summary: &str| Rule::Alert {
        alert,
        expr: expr.to_owned(),
        lasts: Some(lasts),
        labels: Labels { severity },
        annotations: Annotations {
            summary: summary.to_owned(),
            runbook_url: format!("{runbooks}/{alert}.md"),
        },
    };
    vec![
        record("meridian:leaders:max", aggregate("max", &[], "meridian_raft_is_leader")),
        record("meridian:follower_answers:max", followers("meridian_raft_follower_answers")),
        record("meridian:follower_lag_entries:max", followers("meridian_raft_follower_lag_entries")),
        record("meridian:voters_silent:count", format!("sum by (cluster_id, role) ({VOTERS} == bool 0)")),
        // The number of followers that can fail without losing the quorum.
        record("meridian:voters_spare:count", format!("floor(count by (cluster_id, role) ({VOTERS}) / 2)")),
        alert(
            "MeridianNoLeader",
            "meridian:leaders:max == 0\n  or absent(meridian_raft_is_leader)",
            "1m",
            PAGE,
            "no node reports that it leads: nothing can be published",
        ),
        alert(
            "MeridianNoSpareVoter",
            "meridian:voters_silent:count > 0\n  and meridian:voters_silent:count >= meridian:voters_spare:count",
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
            "MeridianReadOnly",
            "max_over_time(meridian_read_only[1m]) == 1",
            "2m",
            PAGE,
            "{{ $labels.instance }} cannot write to its disk, and serves from memory",
        ),
        alert(
            "MeridianSnapshotPostponed",
            "meridian_snapshot_postponed == 1",
            "5m",
            PAGE,
            "{{ $labels.instance }} cannot write a snapshot, and its log keeps growing",
        ),
        alert(
            "MeridianReplicaBehind",
            "meridian:follower_lag_entries:max > 1000\n  and meridian:follower_answers:max == 1",
            "10m",
            TICKET,
            "node {{ $labels.node }} in {{ $labels.region }} answers, and does not catch up",
        ),
    ]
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
