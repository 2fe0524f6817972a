//! `meridian expired`: keys and tokens that have expired and can be reinstated.

use clap::Subcommand;
use meridian_client::Client;
use meridian_client::proto::admin::{ListExpiredRequest, Operator, ReinstateRequest, SdkKey};
use serde::Serialize;

use crate::exit::examples;
use crate::flags::{Retry, Validity};
use crate::names::Name;
use crate::output::{Exit, Output};
use crate::table::Column;
use crate::text::{age, until};
use crate::view::{line, list};

#[derive(Clone, Debug, Subcommand)]
pub enum ExpiredCommand {
    /// List the keys and tokens that expired in the last seven days, and older keys whose replacement is valid
    ///
    /// An EXPIRY in the future means that wrong clocks ended the credential early.
    #[command(after_help = examples!("meridian expired list"))]
    List,
    /// Make an expired key or token valid again, with its secret, rights and limit
    #[command(after_help = examples!("meridian expired reinstate 9f86d081884c7d65 --expires 7d"))]
    #[command(mut_arg("expires", |flag| flag.help("New lifetime, e.g. 7d [default: until the original expiry]")))]
    Reinstate {
        /// The id, from `expired list`
        id: Name,
        #[command(flatten)]
        validity: Validity,
        #[command(flatten)]
        retry: Retry,
    },
}

pub(crate) async fn run(client: &Client, command: ExpiredCommand, output: Output) -> Result<(), Exit> {
    match command {
        ExpiredCommand::List => {
            let (mut rows, mut next) = (Vec::new(), Some(String::new()));
            while let Some(after_id) = next {
                let page = client.expired(ListExpiredRequest { after_id }).await?;
                rows.extend(page.keys.into_iter().map(Expired::from));
                rows.extend(page.operators.into_iter().map(Expired::from));
                next = Some(page.next_after_id).filter(|id| !id.is_empty());
            }
            rows.sort_by_key(|row| row.expires_at_ms);
            output.show(&list("expired", rows, COLUMNS))
        }
        ExpiredCommand::Reinstate { id, validity, retry } => {
            let (id, valid_for_ms) = (id.to_string(), validity.valid_for_ms());
            let request = ReinstateRequest { id: id.clone(), valid_for_ms, request_id: retry.id() };
            let expires_at_ms = client.reinstate(request).await?.expires_at_ms;
            output.show(&line(Reinstated { id, expires_at_ms }, |done, now_ms| {
                format!("reinstated {}, expires {}", done.id, until(now_ms, done.expires_at_ms))
            }))
        }
    }
}

#[derive(Serialize)]
struct Reinstated {
    id: String,
    expires_at_ms: Option<u64>,
}

#[derive(Serialize)]
struct Expired {
    id: String,
    kind: &'static str,
    prefix: String,
    /// The label of a key, or the name of an operator.
    name: String,
    /// The environment of a key, or the projects of a token. Empty for the whole cluster.
    scope: Vec<String>,
    expires_at_ms: Option<u64>,
}

const COLUMNS: &[Column<Expired>] = &[
    ("ID", |row, _| row.id.clone()),
    ("KIND", |row, _| row.kind.into()),
    ("PREFIX", |row, _| format!("{}…", row.prefix)),
    ("NAME", |row, _| row.name.clone()),
    ("SCOPE", |row, _| if row.scope.is_empty() { "everything".into() } else { row.scope.join(",") }),
    ("EXPIRY", |row, now_ms| match row.expires_at_ms {
        Some(at_ms) if at_ms <= now_ms => age(now_ms, at_ms),
        later => until(now_ms, later),
    }),
];

impl From<SdkKey> for Expired {
    fn from(SdkKey { id, prefix, project, environment, label, expires_at_ms, .. }: SdkKey) -> Self {
        let scope = vec![format!("{project}/{environment}")];
        Self { id, kind: "key", prefix, name: label, scope, expires_at_ms }
    }
}

impl From<Operator> for Expired {
    fn from(Operator { id, prefix, name, projects, expires_at_ms, .. }: Operator) -> Self {
        Self { id, kind: "token", prefix, name, scope: projects, expires_at_ms }
    }
}
