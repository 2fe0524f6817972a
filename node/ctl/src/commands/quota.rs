//! `meridian limit`: the request rates of projects and SDK keys.

mod traffic;

use std::io::{self, Write};

use clap::{ArgGroup, Args, Subcommand};
use meridian_api::views::Traffic;
use meridian_client::Client;
use meridian_client::proto::admin::{self, Quota, SetLimitRequest, limit, set_limit_request};
use serde::Serialize;

use crate::exit::examples;
use crate::flags::{Retry, or_empty, rate};
use crate::names::Name;
use crate::output::{Exit, Output};
use crate::table::{Column, write_table};
use crate::text::clean;
use crate::view::View;

#[derive(Clone, Debug, Subcommand)]
pub enum QuotaCommand {
    /// Set the quota of a project or a key. Each node enforces it separately
    #[command(after_help = examples!(
        "meridian limit set shop --rate 500 --burst 1000",
        "meridian limit set --key 9f86d081884c7d65 --rate 0.5 --burst 10"
    ))]
    Set {
        #[command(flatten)]
        target: Target,
        /// Requests a second, on each node: 0.001 to 1000000
        #[arg(long, value_name = "N", value_parser = rate, allow_negative_numbers = true)]
        rate: f64,
        /// Requests allowed in one burst: 1 to 1000000
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000), allow_negative_numbers = true)]
        burst: u32,
        #[command(flatten)]
        retry: Retry,
    },
    /// Show the quotas, and the heaviest and the refused clients of the last seconds
    #[command(after_help = examples!("meridian limit show", "meridian limit show shop"))]
    Show {
        /// Show only this project and its keys
        project: Option<Name>,
    },
    /// Remove a quota, so that the default applies again
    #[command(after_help = examples!("meridian limit clear shop", "meridian limit clear --key 9f86d081884c7d65"))]
    Clear {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        retry: Retry,
    },
}

#[derive(Clone, Debug, Args)]
#[command(group = ArgGroup::new("target").args(["project", "key"]).required(true))]
pub struct Target {
    /// A project: all of its keys together
    pub project: Option<Name>,
    /// One key, by its id
    #[arg(long, value_name = "ID")]
    pub key: Option<Name>,
}

pub(crate) async fn run(client: &Client, command: QuotaCommand, output: Output) -> Result<(), Exit> {
    let (target, quota, retry) = match command {
        QuotaCommand::Show { project } => {
            let project = project.as_ref().map(Name::as_str);
            let quotas = Quotas::of(client.list_limits().await?, project);
            return output.show(&Overview { quotas, traffic: traffic::of(client, project).await });
        }
        QuotaCommand::Set { target, rate, burst, retry } => {
            (target, Some(Quota { requests_per_second: rate, burst }), retry)
        }
        QuotaCommand::Clear { target, retry } => (target, None, retry),
    };
    let target = match target {
        Target { key: Some(key), .. } => set_limit_request::Target::Key(key.to_string()),
        Target { project, key: None } => set_limit_request::Target::Project(or_empty(project)),
    };
    let request = SetLimitRequest { target: Some(target), quota, request_id: retry.id() };
    output.show(&QuotaOverride::from(client.set_limit(request).await?))
}

#[derive(Serialize)]
struct Overview {
    #[serde(flatten)]
    quotas: Quotas,
    traffic: Traffic,
}

#[derive(Serialize)]
pub(crate) struct Quotas {
    limits: Vec<QuotaOverride>,
    /// The defaults of the responding node.
    common: Defaults,
}

/// The quota of one project or key.
#[derive(Serialize)]
pub(crate) struct QuotaOverride {
    /// Either `project` or `key` is set.
    project: Option<String>,
    key: Option<String>,
    /// A key's `project/environment`.
    environment: Option<String>,
    /// `None` if the default quota applies.
    quota: Option<Quota>,
}

/// `None` means unlimited.
#[derive(Serialize)]
struct Defaults {
    total: Option<Quota>,
    peer: Option<Quota>,
    project: Option<Quota>,
    key: Option<Quota>,
}

pub(super) fn describe(Quota { requests_per_second, burst }: Quota) -> String {
    format!("{requests_per_second} requests a second, bursts of {burst}, on each node")
}

impl From<admin::Limit> for QuotaOverride {
    fn from(limit: admin::Limit) -> Self {
        let admin::Limit { target, quota, environment } = limit;
        let (project, key) = match target {
            Some(limit::Target::Project(name)) => (Some(name), None),
            Some(limit::Target::Key(id)) => (None, Some(id)),
            None => (None, None),
        };
        let environment = (!environment.is_empty()).then_some(environment);
        Self { project, key, environment, quota }
    }
}

impl QuotaOverride {
    fn is_of(&self, project: &str) -> bool {
        let of_key = || self.environment.as_ref()?.split_once('/').map(|(of_key, _)| of_key);
        self.project.as_deref().or_else(of_key) == Some(project)
    }

    fn subject(&self) -> String {
        let subject = match (&self.project, &self.key, &self.environment) {
            (Some(project), ..) => format!("project {project}"),
            (None, Some(key), Some(environment)) => format!("key {key} of {environment}"),
            (None, Some(key), None) => format!("key {key}"),
            (None, None, _) => "unknown".to_owned(),
        };
        clean(&subject).into_owned()
    }
}

impl Quotas {
    /// With `project`, keeps only the quotas of that project and its keys.
    pub(crate) fn of(response: admin::ListLimitsResponse, project: Option<&str>) -> Self {
        let admin::ListLimitsResponse { limits, total, peer, project: of_project, key } = response;
        let limits = limits.into_iter().map(QuotaOverride::from);
        let limits = limits.filter(|limit| project.is_none_or(|project| limit.is_of(project))).collect();
        Self { limits, common: Defaults { total, peer, project: of_project, key } }
    }
}

impl View for Overview {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        self.quotas.text(now_ms, to)?;
        writeln!(to)?;
        self.traffic.text(now_ms, to)
    }
}

impl View for Quotas {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        const COLUMNS: &[Column<(String, Option<Quota>)>] = &[
            ("ON EACH NODE", |(subject, _), _| subject.clone()),
            ("REQUESTS/S", |(_, quota), _| {
                quota.map_or("no limit".into(), |quota| quota.requests_per_second.to_string())
            }),
            ("BURST", |(_, quota), _| quota.map_or("-".into(), |quota| quota.burst.to_string())),
        ];
        let mut rows: Vec<_> = self.limits.iter().map(|limit| (limit.subject(), limit.quota)).collect();
        rows.push(("any other project".into(), self.common.project));
        rows.push(("any other key".into(), self.common.key));
        rows.push(("any address".into(), self.common.peer));
        rows.push(("all together".into(), self.common.total));
        write_table(COLUMNS, &rows, now_ms, to)
    }
}

impl View for QuotaOverride {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        match self.quota {
            Some(quota) => writeln!(to, "{}: {}", self.subject(), describe(quota)),
            None => writeln!(to, "{}: the common limit counts", self.subject()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::golden::check;

    fn quota(requests_per_second: f64, burst: u32) -> Option<admin::Quota> {
        Some(admin::Quota { requests_per_second, burst })
    }

    fn of_shop() -> admin::Limit {
        let target = Some(limit::Target::Project("shop".into()));
        admin::Limit { target, quota: quota(500.0, 1_000), environment: String::new() }
    }

    fn of_key(environment: &str) -> admin::Limit {
        let target = Some(limit::Target::Key("9f86d081884c7d65".into()));
        admin::Limit { target, quota: quota(0.5, 10), environment: environment.into() }
    }

    #[test]
    fn quota_list_matches_golden() {
        let response = admin::ListLimitsResponse {
            limits: vec![of_shop(), of_key("shop/live"), of_key("web/live")],
            total: quota(50_000.0, 50_000),
            peer: None,
            project: quota(10_000.0, 20_000),
            key: quota(5_000.0, 10_000),
        };
        check(
            &Quotas::of(response, Some("shop")),
            "ON EACH NODE                       REQUESTS/S  BURST\n\
             project shop                       500         1000\n\
             key 9f86d081884c7d65 of shop/live  0.5         10\n\
             any other project                  10000       20000\n\
             any other key                      5000        10000\n\
             any address                        no limit    -\n\
             all together                       50000       50000\n",
            r#"{"limits":[{"project":"shop","key":null,"environment":null,"quota":{"requests_per_second":500.0,"burst":1000}},{"project":null,"key":"9f86d081884c7d65","environment":"shop/live","quota":{"requests_per_second":0.5,"burst":10}}],"common":{"total":{"requests_per_second":50000.0,"burst":50000},"peer":null,"project":{"requests_per_second":10000.0,"burst":20000},"key":{"requests_per_second":5000.0,"burst":10000}}}"#,
        );
    }

    #[test]
    fn quota_change_matches_golden() {
        check(
            &QuotaOverride::from(of_shop()),
            "project shop: 500 requests a second, bursts of 1000, on each node\n",
            r#"{"project":"shop","key":null,"environment":null,"quota":{"requests_per_second":500.0,"burst":1000}}"#,
        );
        check(
            &QuotaOverride::from(admin::Limit { quota: None, ..of_key("shop/live") }),
            "key 9f86d081884c7d65 of shop/live: the common limit counts\n",
            r#"{"project":null,"key":"9f86d081884c7d65","environment":"shop/live","quota":null}"#,
        );
    }
}
