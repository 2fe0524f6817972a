//! `meridian slo`: service levels against their objectives. Nodes answer `GET /slo` with the same JSON.

mod alert_rules;
mod node_alerts;

use std::io::{self, Write};

use clap::{Args, Subcommand};
use meridian_api::views::{Level, ServiceLevels};
use meridian_client::Client;

use crate::exit::examples;
use crate::output::{Exit, Output};
use crate::table::{Column, write_table};
use crate::text::id_list;
use crate::view::View;
use alert_rules::Rules;

#[derive(Clone, Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct Slo {
    /// Show the busiest projects of each region too
    #[arg(long)]
    pub projects: bool,
    #[command(subcommand)]
    pub command: Option<SloCommand>,
}

#[derive(Clone, Debug, Subcommand)]
pub enum SloCommand {
    /// Print Prometheus alert rules for this cluster's objectives
    ///
    /// Each alert names its runbook. Print them again when `[slo]` in the configuration has changed.
    #[command(after_help = examples!(
        "meridian slo rules > meridian.rules.yml",
        "meridian slo rules --runbooks https://meridian.internal:7403/runbooks"
    ))]
    Rules {
        /// Base URL of the runbooks that the alerts link to; each admin port serves them under /runbooks
        #[arg(long, value_name = "URL", default_value = "docs/operations/alerts")]
        runbooks: String,
    },
}

pub(crate) async fn run(client: &Client, slo: Slo, output: Output) -> Result<(), Exit> {
    let response = client.service_levels().await?;
    match slo.command {
        None => output.show(&ServiceLevels::new(response, slo.projects))?,
        Some(SloCommand::Rules { runbooks }) => {
            if !runbooks.contains("://") {
                output.note("for links that open from a pager, add --runbooks https://NODE:7403/runbooks");
            }
            output.show(&Rules::new(&response.objectives, &runbooks))?;
        }
    }
    Ok(())
}

fn burn_rate(level: &Level, window: &str) -> String {
    let found = level.burn_rates.iter().find(|(name, _)| name == window);
    found.map_or_else(|| "-".to_owned(), |(_, rate)| format!("{rate:.1}"))
}

/// Rounds down, so that only a perfect ratio prints as 100 %.
fn percent(ratio: f64) -> String {
    const PARTS: f64 = 1_000.0;
    // The epsilon keeps floating-point error from turning 99.99 into 99.989.
    let percent = ((ratio * 100.0 + 1e-9) * PARTS).floor() / PARTS;
    format!("{percent} %")
}

impl View for ServiceLevels {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let columns: &[Column<(&Level, Option<f64>)>] = &[
            ("SLO", |(level, _), _| level.slo.clone()),
            ("REGION", |(level, _), _| level.region.as_deref().unwrap_or("all").into()),
            ("PROJECT", |(level, _), _| level.project.as_deref().unwrap_or("all").into()),
            ("TARGET", |(_, target), _| target.map(percent).unwrap_or_default()),
            ("GOOD", |(level, _), _| level.good_ratio.map_or("-".into(), percent)),
            ("BUDGET LEFT", |(level, _), _| format!("{:.0} %", level.budget_left * 100.0)),
            ("BURN 1H", |(level, _), _| burn_rate(level, "1h")),
            ("6H", |(level, _), _| burn_rate(level, "6h")),
            ("3D", |(level, _), _| burn_rate(level, "3d")),
            ("ALERT", |(level, _), _| level.alert.clone().unwrap_or_default()),
        ];
        let target = |slo: &str| Some(self.objectives.iter().find(|objective| objective.slo == slo)?.target);
        let levels = self.levels.iter().filter(|level| self.with_projects || level.project.is_none());
        let rows: Vec<_> = levels.map(|level| (level, target(&level.slo))).collect();
        write_table(columns, &rows, now_ms, to)?;
        match &*self.missing_nodes {
            [] => Ok(()),
            missing => writeln!(to, "without what node {} counted, which did not answer", id_list(missing)),
        }
    }
}

#[cfg(test)]
mod tests {
    use meridian_client::proto::admin::{self, BurnRate, GetServiceLevelsResponse, ServiceLevel};

    use super::*;
    use crate::view::golden::check;

    fn response() -> GetServiceLevelsResponse {
        let objective = admin::Objective {
            slo: "reads".into(),
            plane: "data".into(),
            good: "answers".into(),
            allowed_per_million: 100,
            within_ms: None,
        };
        let level = |region: &str, project: &str, good, bad| ServiceLevel {
            slo: "reads".into(),
            region: region.into(),
            project: project.into(),
            good,
            bad,
            budget_left: 0.25,
            burn_rates: vec![
                BurnRate { window: "5m".into(), rate: 20.0 },
                BurnRate { window: "1h".into(), rate: 14.4 },
            ],
            alert: if bad > 0 { "page".into() } else { String::new() },
        };
        GetServiceLevelsResponse {
            cluster_id: "acme".into(),
            answered_by: 1,
            missing_nodes: vec![2, 3],
            objectives: vec![objective],
            levels: vec![level("", "", 0, 0), level("a", "", 99_999, 1), level("a", "shop", 7, 0)],
        }
    }

    #[test]
    fn service_levels_match_golden() {
        check(
            &ServiceLevels::new(response(), false),
            "SLO    REGION  PROJECT  TARGET   GOOD      BUDGET LEFT  BURN 1H  6H  3D  ALERT\n\
             reads  all     all      99.99 %  -         25 %         14.4     -   -\n\
             reads  a       all      99.99 %  99.999 %  25 %         14.4     -   -   page\n\
             without what node 2, 3 counted, which did not answer\n",
            concat!(
                r#"{"cluster_id":"acme","answered_by":1,"missing_nodes":[2,3],"#,
                r#""objectives":[{"slo":"reads","plane":"data","target":0.9999,"within_ms":null,"good":"answers"}],"#,
                r#""levels":[{"slo":"reads","plane":"data","region":null,"project":null,"good":0,"bad":0,"#,
                r#""good_ratio":null,"budget_left":0.25,"burn_rates":{"5m":20.0,"1h":14.4},"alert":null},"#,
                r#"{"slo":"reads","plane":"data","region":"a","project":null,"good":99999,"bad":1,"#,
                r#""good_ratio":0.99999,"budget_left":0.25,"burn_rates":{"5m":20.0,"1h":14.4},"alert":"page"},"#,
                r#"{"slo":"reads","plane":"data","region":"a","project":"shop","good":7,"bad":0,"#,
                r#""good_ratio":1.0,"budget_left":0.25,"burn_rates":{"5m":20.0,"1h":14.4},"alert":null}]}"#,
            ),
        );
    }

    #[test]
    fn percent_rounds_down() {
        for (ratio, expected) in [(1.0, "100 %"), (0.999_999, "99.999 %"), (0.9999, "99.99 %"), (0.0, "0 %")]
        {
            assert_eq!(percent(ratio), expected);
        }
    }
}
