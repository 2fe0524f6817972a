//! Operators. A token is in a view only right after it was made.

use std::io::{self, Write};

use meridian_client::Secret;
use meridian_client::proto::admin;
use serde::{Serialize, Serializer};

use crate::table::Table;
use crate::view::{View, age, clean, until};

/// `operator list`
#[derive(Serialize)]
pub(crate) struct Operators {
    operators: Vec<Operator>,
}

/// `operator create`: in text the token alone, so that it can be taken into a variable.
#[derive(Serialize)]
pub(crate) struct CreatedOperator {
    #[serde(flatten)]
    operator: Operator,
    #[serde(serialize_with = "exposed")]
    token: Secret,
}

/// `operator rotate`: as `operator create`.
#[derive(Serialize)]
pub(crate) struct RotatedOperator {
    #[serde(flatten)]
    created: CreatedOperator,
    /// The one that goes, as it is from now on.
    old: Operator,
}

/// `operator revoke`
#[derive(Serialize)]
#[serde(transparent)]
pub(crate) struct RevokedOperator(Operator);

/// `whoami`
#[derive(Serialize)]
#[serde(transparent)]
pub(crate) struct WhoAmI(Operator);

#[derive(Serialize)]
struct Operator {
    id: String,
    name: String,
    prefix: String,
    role: &'static str,
    /// Empty: all of them, and the cluster itself.
    projects: Vec<String>,
    created_at_ms: u64,
    /// Absent: until it is revoked.
    expires_at_ms: Option<u64>,
    /// It stands in the configuration of the node that answered.
    configured: bool,
}

impl Operator {
    fn scope(&self) -> String {
        if self.projects.is_empty() { "everything".to_owned() } else { self.projects.join(",") }
    }
}

impl From<admin::Operator> for Operator {
    fn from(operator: admin::Operator) -> Self {
        let role = match operator.role() {
            admin::Role::Reader => "reader",
            admin::Role::Publisher => "publisher",
            admin::Role::Admin => "admin",
            admin::Role::Edge => "edge",
            admin::Role::Unspecified => "unknown",
        };
        let admin::Operator { id, name, prefix, role: _, projects, created_at_ms, expires_at_ms, configured } =
            operator;
        Self { id, name, prefix, role, projects, created_at_ms, expires_at_ms, configured }
    }
}

impl From<Vec<admin::Operator>> for Operators {
    fn from(operators: Vec<admin::Operator>) -> Self {
        Self { operators: operators.into_iter().map(Operator::from).collect() }
    }
}

impl From<admin::Operator> for RevokedOperator {
    fn from(operator: admin::Operator) -> Self {
        Self(operator.into())
    }
}

impl From<admin::Operator> for WhoAmI {
    fn from(operator: admin::Operator) -> Self {
        Self(operator.into())
    }
}

impl CreatedOperator {
    pub(crate) fn new(operator: admin::Operator, token: Secret) -> Self {
        Self { operator: operator.into(), token }
    }
}

impl RotatedOperator {
    pub(crate) fn new(operator: admin::Operator, old: admin::Operator, token: Secret) -> Self {
        Self { created: CreatedOperator::new(operator, token), old: old.into() }
    }
}

impl View for Operators {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(["ID", "NAME", "PREFIX", "ROLE", "PROJECTS", "CREATED", "EXPIRES"]);
        for operator in &self.operators {
            let created = match operator.configured {
                true => "configured".to_owned(),
                false => age(now_ms, operator.created_at_ms),
            };
            let prefix = match operator.prefix.as_str() {
                "" => "-".to_owned(),
                prefix => format!("{prefix}…"),
            };
            table.row([
                operator.id.clone(),
                operator.name.clone(),
                prefix,
                operator.role.to_owned(),
                operator.scope(),
                created,
                until(now_ms, operator.expires_at_ms),
            ]);
        }
        table.write(to)
    }
}

impl View for CreatedOperator {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        writeln!(to, "{}", self.token.expose())
    }
}

impl View for RotatedOperator {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        self.created.text(now_ms, to)
    }
}

impl View for RevokedOperator {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let Operator { id, name, .. } = &self.0;
        writeln!(to, "revoked token {} of {}", clean(id), clean(name))
    }
}

impl View for WhoAmI {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let Operator { id, name, role, expires_at_ms, configured, .. } = &self.0;
        write!(to, "{} (token {}): {role} of {}", clean(name), clean(id), clean(&self.0.scope()))?;
        if *configured {
            write!(to, ", by the configuration of the node that answered")?;
        }
        if expires_at_ms.is_some() {
            write!(to, ", expires {}", until(now_ms, *expires_at_ms))?;
        }
        writeln!(to)
    }
}

fn exposed<S: Serializer>(token: &Secret, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(token.expose())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::view::golden::{NOW_MS, check};

    fn ci() -> admin::Operator {
        admin::Operator {
            id: "9f86d081884c7d65".into(),
            name: "ci".into(),
            prefix: "op-A1b2C".into(),
            role: admin::Role::Publisher.into(),
            projects: vec!["shop".into(), "web".into()],
            created_at_ms: NOW_MS - 60_000,
            expires_at_ms: Some(NOW_MS + 7_200_000),
            configured: false,
        }
    }

    fn root() -> admin::Operator {
        admin::Operator {
            id: "60303ae22b998861".into(),
            name: "root\u{1b}".into(),
            role: admin::Role::Admin.into(),
            configured: true,
            ..admin::Operator::default()
        }
    }

    const CI: &str = r#""id":"9f86d081884c7d65","name":"ci","prefix":"op-A1b2C","role":"publisher","projects":["shop","web"],"created_at_ms":1727999940000,"expires_at_ms":1728007200000,"configured":false"#;
    const ROOT: &str = r#""id":"60303ae22b998861","name":"root\u001b","prefix":"","role":"admin","projects":[],"created_at_ms":0,"expires_at_ms":null,"configured":true"#;

    #[test]
    fn operators() {
        check(
            &Operators::from(vec![root(), ci()]),
            "ID                NAME        PREFIX     ROLE       PROJECTS    CREATED     EXPIRES\n\
             60303ae22b998861  root\\u{1b}  -          admin      everything  configured  -\n\
             9f86d081884c7d65  ci          op-A1b2C…  publisher  shop,web    60s ago     in 2h\n",
            &format!(r#"{{"operators":[{{{ROOT}}},{{{CI}}}]}}"#),
        );
        check(
            &CreatedOperator::new(ci(), "op-A1b2C3".into()),
            "op-A1b2C3\n",
            &format!(r#"{{{CI},"token":"op-A1b2C3"}}"#),
        );
        check(
            &RotatedOperator::new(ci(), ci(), "op-A1b2C3".into()),
            "op-A1b2C3\n",
            &format!(r#"{{{CI},"token":"op-A1b2C3","old":{{{CI}}}}}"#),
        );
        check(&RevokedOperator::from(ci()), "revoked token 9f86d081884c7d65 of ci\n", &format!("{{{CI}}}"));
    }

    #[test]
    fn who_i_am() {
        check(
            &WhoAmI::from(ci()),
            "ci (token 9f86d081884c7d65): publisher of shop,web, expires in 2h\n",
            &format!("{{{CI}}}"),
        );
        check(
            &WhoAmI::from(root()),
            "root\\u{1b} (token 60303ae22b998861): admin of everything, by the configuration of the node that answered\n",
            &format!("{{{ROOT}}}"),
        );
    }
}
