//! How much may be asked for.

use std::fmt;
use std::io::{self, Write};

use meridian_client::proto::admin::{self, limit};
use serde::{Deserialize, Serialize};

use crate::table::Table;
use crate::view::{View, clean};

/// `limit show`
#[derive(Serialize)]
pub(crate) struct Limits {
    limits: Vec<OwnLimit>,
    /// What counts for everybody else on the node that answered.
    common: Common,
}

/// What `limit set` and `limit clear` leave, and a line of `limit show`.
#[derive(Serialize)]
pub(crate) struct OwnLimit {
    /// Whose it is: one of the two.
    project: Option<String>,
    key: Option<String>,
    /// Of a key: `project/environment`.
    environment: Option<String>,
    /// Absent: the common limit counts.
    quota: Option<Quota>,
}

/// Absent: no limit.
#[derive(Serialize)]
struct Common {
    total: Option<Quota>,
    peer: Option<Quota>,
    project: Option<Quota>,
    key: Option<Quota>,
}

/// A rate, and how many may come at once.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Quota {
    requests_per_second: f64,
    burst: u32,
}

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { requests_per_second, burst } = self;
        write!(f, "{requests_per_second} requests a second, {burst} at once, on each node")
    }
}

impl From<Quota> for admin::Quota {
    fn from(Quota { requests_per_second, burst }: Quota) -> Self {
        Self { requests_per_second, burst }
    }
}

impl From<admin::Quota> for Quota {
    fn from(quota: admin::Quota) -> Self {
        let admin::Quota { requests_per_second, burst } = quota;
        Self { requests_per_second, burst }
    }
}

impl From<admin::Limit> for OwnLimit {
    fn from(limit: admin::Limit) -> Self {
        let admin::Limit { target, quota, environment } = limit;
        let (project, key) = match target {
            Some(limit::Target::Project(name)) => (Some(name), None),
            Some(limit::Target::Key(id)) => (None, Some(id)),
            None => (None, None),
        };
        let environment = (!environment.is_empty()).then_some(environment);
        Self { project, key, environment, quota: quota.map(Quota::from) }
    }
}

impl OwnLimit {
    fn is_of(&self, project: &str) -> bool {
        let of_key = || self.environment.as_ref()?.split_once('/').map(|(of_key, _)| of_key);
        self.project.as_deref().or_else(of_key) == Some(project)
    }

    fn whose(&self) -> String {
        let whose = match (&self.project, &self.key, &self.environment) {
            (Some(project), ..) => format!("project {project}"),
            (None, Some(key), Some(environment)) => format!("key {key} of {environment}"),
            (None, Some(key), None) => format!("key {key}"),
            (None, None, _) => "unknown".to_owned(),
        };
        clean(&whose).into_owned()
    }
}

impl Limits {
    /// Those of one project and its keys, or all; and what counts in common.
    pub(crate) fn of(answer: admin::ListLimitsResponse, project: Option<&str>) -> Self {
        let admin::ListLimitsResponse { limits, total, peer, project: of_project, key } = answer;
        let limits = limits.into_iter().map(OwnLimit::from);
        let limits = limits.filter(|limit| project.is_none_or(|project| limit.is_of(project))).collect();
        let quota = |quota: Option<admin::Quota>| quota.map(Quota::from);
        let common =
            Common { total: quota(total), peer: quota(peer), project: quota(of_project), key: quota(key) };
        Self { limits, common }
    }
}

impl View for Limits {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(["ON EACH NODE", "REQUESTS/S", "AT ONCE"]);
        let mut row = |whose: String, quota: Option<Quota>| {
            let (rate, burst) = match quota {
                Some(Quota { requests_per_second, burst }) => {
                    (requests_per_second.to_string(), burst.to_string())
                }
                None => ("no limit".to_owned(), "-".to_owned()),
            };
            table.row([whose, rate, burst]);
        };
        for limit in &self.limits {
            row(limit.whose(), limit.quota);
        }
        row("any other project".to_owned(), self.common.project);
        row("any other key".to_owned(), self.common.key);
        row("any address".to_owned(), self.common.peer);
        row("all together".to_owned(), self.common.total);
        table.write(to)
    }
}

impl View for OwnLimit {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        match self.quota {
            Some(quota) => writeln!(to, "{}: {quota}", self.whose()),
            None => writeln!(to, "{}: the common limit counts", self.whose()),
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
    fn limits() {
        let answer = admin::ListLimitsResponse {
            limits: vec![of_shop(), of_key("shop/live"), of_key("web/live")],
            total: quota(50_000.0, 50_000),
            peer: None,
            project: quota(10_000.0, 20_000),
            key: quota(5_000.0, 10_000),
        };
        check(
            &Limits::of(answer, Some("shop")),
            "ON EACH NODE                       REQUESTS/S  AT ONCE\n\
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
    fn a_limit_of_its_own_and_none() {
        check(
            &OwnLimit::from(of_shop()),
            "project shop: 500 requests a second, 1000 at once, on each node\n",
            r#"{"project":"shop","key":null,"environment":null,"quota":{"requests_per_second":500.0,"burst":1000}}"#,
        );
        check(
            &OwnLimit::from(admin::Limit { quota: None, ..of_key("shop/live") }),
            "key 9f86d081884c7d65 of shop/live: the common limit counts\n",
            r#"{"project":null,"key":"9f86d081884c7d65","environment":"shop/live","quota":null}"#,
        );
    }
}
