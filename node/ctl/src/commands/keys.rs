//! `meridian key`: SDK keys.
//!
//! The command generates the secret, so that a retry cannot lose it. The cluster stores only a hash.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{Args, Subcommand};
use meridian_api::secret::{Kind, generate};
use meridian_api::vendor_secret::VendorSecret;
use meridian_client::proto::admin::{
    CreateKeyRequest, ListKeysRequest, ListReleasesRequest, RevokeKeyRequest, RotateKeyRequest, SdkKey,
};
use meridian_client::proto::admin_v2::{IssueKeyRequest, KeyKind};
use meridian_client::proto::documents::Format;
use meridian_client::proto::reason;
use meridian_client::{Client, Error, Secret};
use serde::Serialize;
use uuid::Uuid;

use super::by_name::{self, WhichKey};
use super::last_use::{self, WithLastUse};
use crate::error::CommandError;
use crate::exit::examples;
use crate::flags::{Retry, Validity, or_empty, overlap, rotated_lifetime, secret};
use crate::input;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::table::Column;
use crate::text::{age, clean, millis, now_ms, until};
use crate::view::{View, line, list};

pub(super) mod mistakes;

#[derive(Clone, Debug, Subcommand)]
pub enum KeyCommand {
    /// Create a key and print its secret once on stdout. The cluster stores only a hash
    #[command(after_help = examples!(
        "SDK_KEY=$(meridian key create shop/production --label web --expires 90d)",
        "SDK_KEY=$(meridian key create shop/production --target web --target common)",
        "SDK_KEY=$(meridian key create shop/production --label web-canary --canary)",
        "meridian key create shop/production --label browsers --public",
        "meridian key create shop/production --label ios --import - < statsig-server-secret"
    ))]
    Create {
        /// The environment that the key reads
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        /// A label that identifies the key in lists
        #[arg(long, default_value = "", hide_default_value = true)]
        label: String,
        /// Limit the key to this application scope, so that it reads only that application's flags and the segments
        /// that they use. May be given up to 8 times
        #[arg(long = "target", value_name = "NAME")]
        targets: Vec<String>,
        /// Make a canary key, whose clients get each version first, in the stage @canary of a rollout. Give it to a few
        /// instances of a service
        #[arg(long, conflicts_with = "job")]
        canary: bool,
        /// Make a key for batch jobs, so that rollout guards do not mistake their exits for crashes
        #[arg(long)]
        job: bool,
        /// Make a key for browsers and phones, which gets evaluated values and never the rules. Rollout guards ignore
        /// its clients
        #[arg(long, conflicts_with_all = ["canary", "job"])]
        public: bool,
        /// Say that an imported token of Unleash is a backend token. For a frontend token, give --public
        #[arg(long, conflicts_with = "public")]
        server: bool,
        /// Let the key also read earlier versions, which have everything that was removed since
        #[arg(long, conflicts_with = "no_history")]
        history: bool,
        /// With --job: make a key that reads rules although it is embedded in a web page, so that its events count as a
        /// page's. No key reads earlier versions without --history
        #[arg(long)]
        no_history: bool,
        #[command(flatten)]
        validity: Validity,
        #[command(flatten)]
        import: Import,
    },
    /// List keys, without their secrets
    ///
    /// LAST USED is the newest use that a member recorded. Uses at edges are not included.
    #[command(after_help = examples!("meridian key list shop/production"))]
    List {
        /// List only the keys of this environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: Option<EnvironmentName>,
    },
    /// Revoke a key: nodes refuse it and close its streams
    #[command(after_help = examples!("meridian key revoke shop/live orders", "meridian key revoke 9f86d081884c7d65"))]
    Revoke {
        #[command(flatten)]
        key: WhichKey,
        #[command(flatten)]
        retry: Retry,
    },
    /// Replace a key and print the new secret once on stdout. The old key stays valid during the overlap
    #[command(after_help = examples!(
        "SDK_KEY=$(meridian key rotate 9f86d081884c7d65 --overlap 24h)",
        "meridian key rotate 9f86d081884c7d65 --overlap 2w --expires 90d --import - < new-secret"
    ))]
    #[command(mut_arg("expires", rotated_lifetime))]
    Rotate {
        #[command(flatten)]
        key: WhichKey,
        /// How long the old key stays valid, at most 90d. Deploy the new one within this time. After that, only an agent on
        /// loopback that has the new key accepts the old one, until you revoke it
        #[arg(long, value_name = "TIME", default_value = "24h", value_parser = overlap)]
        overlap: Duration,
        #[command(flatten)]
        validity: Validity,
        #[command(flatten)]
        import: Import,
    },
}

#[derive(Clone, Debug, Args)]
pub struct Import {
    /// Use this existing secret unchanged. `--import - < FILE` reads it from a file, where other users cannot see it. A
    /// client key of Statsig becomes public, and a token for one project of Unleash reads only that project
    #[arg(long, value_name = "SECRET|-", value_parser = secret)]
    pub import: Option<Secret>,
    /// Retry an import whose outcome is unknown: pass the reported id and the same secret
    #[arg(long, value_name = "UUID", requires = "import")]
    pub request_id: Option<Uuid>,
}

impl Import {
    /// The imported secret, or a new one.
    fn secret(&self, kind: Kind) -> Result<Secret, CommandError> {
        self.import.as_ref().map_or_else(|| new_secret(kind), input::secret)
    }

    /// The secret, unless the operator has it already.
    fn shown(&self, secret: &Secret) -> Option<String> {
        self.import.is_none().then(|| secret.expose().to_owned())
    }

    /// A generated secret is not printed when the outcome is unknown. The hint says how to recover.
    fn failed(&self, error: Error, secret: &Secret, hint: &str) -> CommandError {
        let has_vendors_form = VendorSecret::of(secret.expose()).is_some();
        let hint = match &error {
            _ if self.import.is_none() => return CommandError::hint_if_unknown(error, hint),
            Error::Refused { reason, .. } if reason == reason::EXISTS => {
                "this secret is already in use, and a key's environment and options cannot change: `meridian key list` shows where it is used. Import another secret, or revoke that key first if no application needs it there"
            }
            Error::Invalid { .. } if !has_vendors_form => {
                "`--import - < FILE` reads a file that has only the secret, without `Bearer` or a second line"
            }
            _ => return error.into(),
        };
        CommandError::from(error).hint(hint)
    }
}

fn is_client_key(secret: &Secret) -> bool {
    VendorSecret::of(secret.expose()) == Some(VendorSecret::StatsigClientKey)
}

pub(super) fn new_secret(kind: Kind) -> Result<Secret, CommandError> {
    generate(kind).map_err(|error| CommandError::local(format!("cannot make a secret: {error}")))
}

pub(crate) async fn run(client: &Client, command: KeyCommand, output: Output) -> Result<(), Exit> {
    match command {
        KeyCommand::Create {
            environment,
            label,
            targets,
            canary,
            job,
            public,
            server,
            history,
            no_history,
            validity,
            import,
        } => {
            let (project, name) = environment.parts();
            let secret = import.secret(if public {
                public_kind(client, project, name).await
            } else {
                Kind::SdkKey
            })?;
            let base = CreateKeyRequest {
                project: environment.project.to_string(),
                environment: environment.environment.to_string(),
                secret: secret.expose().to_owned(),
                label,
                request_id: or_empty(import.request_id),
                valid_for_ms: validity.valid_for_ms(),
            };
            let hint = format!(
                "the key may have been made, and its secret is lost: find it with `meridian key list {environment}`, \
                 revoke it and create another"
            );
            let kind = canary
                .then_some(KeyKind::Canary)
                .or(job.then_some(KeyKind::Job))
                .or(public.then_some(KeyKind::Public));
            let mut request = IssueKeyRequest::default();
            request.base = Some(base);
            request.targets.clone_from(&targets);
            request.set_kind(kind.unwrap_or_default());
            (request.server, request.history, request.no_history) = (server, history, no_history);
            let created = client
                .issue_key_with(request)
                .await
                .map_err(|error| import.failed(error, &secret, &hint).hint_if_missing(&environment))?;
            let is_public = public || created.kind() == KeyKind::Public;
            let key = created.key.ok_or(Error::Malformed { missing: "key" })?;
            for warning in created.warnings {
                output.note(&format!("warning: {} ({})", clean(&warning.message), clean(&warning.rule)));
            }
            if import.import.is_none() {
                output
                    .note(&format!("key {} of {environment}: its secret is shown this once", clean(&key.id)));
            } else {
                mistakes::warn(&secret, &key, output);
            }
            if is_public && !public {
                output.note(
                    "this is a client key of Statsig, so it is public: it gets values, and never the rules",
                );
            }
            let targets = if targets.is_empty() && !created.targets.is_empty() {
                output.note(&format!(
                    "as at Unleash, it reads only the project {}",
                    clean(&created.targets.join(", "))
                ));
                created.targets
            } else {
                targets
            };
            let client_key = is_client_key(&secret);
            if client_key && is_public {
                output.note(&format!(
                    "hint: `meridian flag list {environment}` marks the flags that pages may not get"
                ));
            } else if client_key {
                output.note(
                    "warning: every user of your application can read a client key, and download the rules with it, \
                     including the addresses and ids that they name",
                );
            }
            let secret = import.shown(&secret);
            output.show(&issued(IssuedKey { key, targets, secret, client_key, old: None }))
        }
        KeyCommand::List { environment } => {
            let (project, environment) = environment.map(|name| name.parts()).unwrap_or_default();
            let asked = ListKeysRequest { project, environment };
            let keys = client.keys_with_targets(asked.clone()).await?;
            let rights = client.list_key_kinds(asked).await?;
            let without_history = BTreeSet::from_iter(&rights.without_history);
            let in_pages = BTreeSet::from_iter(&rights.in_pages);
            let keys = keys.into_iter().map(|(key, targets)| ListedKey {
                kind: kind_name(rights.kinds.get(&key.id).and_then(|kind| KeyKind::try_from(*kind).ok())),
                no_history: without_history.contains(&key.id),
                in_page: in_pages.contains(&key.id),
                key,
                targets,
            });
            let keys = keys.collect();
            output.show(&listed(last_use::add(client, output, keys, |it: &ListedKey| &it.key.id).await))
        }
        KeyCommand::Revoke { key, retry } => {
            let id = by_name::key(client, key).await?;
            let request = RevokeKeyRequest { id, request_id: retry.id() };
            output.show(&revoked(client.revoke_key(request).await?))
        }
        KeyCommand::Rotate { key, overlap, validity, import } => {
            let id = by_name::key(client, key).await?;
            // Only the prefix depends on it, so a failure must not prevent the rotation.
            let kinds = client.key_kinds(ListKeysRequest::default()).await.unwrap_or_default();
            let is_public = kinds.get(&id) == Some(&KeyKind::Public);
            let keys = if is_public {
                client.keys_with_targets(ListKeysRequest::default()).await.ok()
            } else {
                None
            };
            let secret = import.secret(match keys.into_iter().flatten().find(|(key, _)| key.id == id) {
                Some((key, _)) => public_kind(client, key.project, key.environment).await,
                None if is_public => Kind::PublicKey,
                None => Kind::SdkKey,
            })?;
            let request = RotateKeyRequest {
                id: id.clone(),
                secret: secret.expose().to_owned(),
                overlap_ms: millis(overlap),
                valid_for_ms: validity.valid_for_ms(),
                request_id: or_empty(import.request_id),
            };
            let hint = format!(
                "it may have been rotated, and the new secret is lost: `meridian key list` shows whether there is a new \
                 key; if so, revoke that one and rotate again with --expires. If {id} is about to end then, create another key"
            );
            let (key, old) =
                client.rotate_key(request).await.map_err(|error| import.failed(error, &secret, &hint))?;
            if import.import.is_none() {
                let (new, old) = (clean(&key.id), clean(&old.id));
                output.note(&format!("key {new} replaces {old}: its secret is shown this once"));
            } else {
                mistakes::warn(&secret, &key, output);
            }
            if key.expires_at_ms.is_some() {
                output.note(&format!("it expires {}", until(now_ms(), key.expires_at_ms)));
            }
            let client_key = is_client_key(&secret);
            let secret = import.shown(&secret);
            output.show(&issued(IssuedKey { key, targets: Vec::new(), secret, client_key, old: Some(old) }))
        }
    }
}

#[derive(Serialize)]
struct ListedKey {
    #[serde(flatten)]
    key: SdkKey,
    targets: Vec<String>,
    kind: &'static str,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    no_history: bool,
    /// It reads rules although it stands in a web page.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    in_page: bool,
}

impl ListedKey {
    /// A public key reads no document, and so no history.
    fn rights(&self) -> String {
        let reach = if self.in_page {
            ", in a page"
        } else if self.no_history || self.kind == "public" {
            ""
        } else {
            ", with history"
        };
        format!("{}{reach}", self.kind)
    }
}

fn kind_name(kind: Option<KeyKind>) -> &'static str {
    match kind {
        Some(KeyKind::Canary) => "canary",
        Some(KeyKind::Job) => "job",
        Some(KeyKind::Public) => "public",
        _ => "service",
    }
}

async fn public_kind(client: &Client, project: String, environment: String) -> Kind {
    let asked = ListReleasesRequest { project, environment, limit: 1, ..Default::default() };
    let newest = client.releases(asked).await.ok().and_then(|mut page| page.releases.pop());
    Kind::public(newest.and_then(|release| Format::from_proto(release.format)))
}

fn listed(keys: Vec<WithLastUse<ListedKey>>) -> impl View {
    const COLUMNS: &[Column<WithLastUse<ListedKey>>] = &[
        ("ID", |row, _| row.item.key.id.clone()),
        ("PREFIX", |row, _| format!("{}…", row.item.key.prefix)),
        ("ENVIRONMENT", |row, _| format!("{}/{}", row.item.key.project, row.item.key.environment)),
        ("LABEL", |row, _| row.item.key.label.clone()),
        ("CREATED", |row, now_ms| age(now_ms, row.item.key.created_at_ms)),
        ("EXPIRES", |row, now_ms| until(now_ms, row.item.key.expires_at_ms)),
        ("LAST USED", WithLastUse::text),
        (
            "TARGETS",
            |row, _| if row.item.targets.is_empty() { "-".to_owned() } else { row.item.targets.join(", ") },
        ),
        ("KIND", |row, _| row.item.rights()),
    ];
    list("keys", keys, COLUMNS)
}

#[derive(Default, Serialize)]
struct IssuedKey {
    #[serde(flatten)]
    key: SdkKey,
    /// Only for a new bound key.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    targets: Vec<String>,
    /// `None` for an imported key, because the operator has its secret.
    secret: Option<String>,
    /// Whether the secret is public, because it is one of Statsig's client keys.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    client_key: bool,
    /// The key that a rotation replaces, with its new expiry.
    #[serde(skip_serializing_if = "Option::is_none")]
    old: Option<SdkKey>,
}

/// The text form is the bare secret, so that a shell can assign it to a variable.
fn issued(key: IssuedKey) -> impl View {
    line(key, |IssuedKey { key, secret, .. }, _| match secret {
        Some(secret) => secret.clone(),
        None => format!("imported key {} of {}/{}", key.id, key.project, key.environment),
    })
}

fn revoked(key: SdkKey) -> impl View {
    line(key, |key, _| format!("revoked key {} of {}/{}", key.id, key.project, key.environment))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::golden::{NOW_MS, check};

    fn key(expires_at_ms: Option<u64>) -> SdkKey {
        SdkKey {
            id: "9f86d081884c7d65".into(),
            prefix: "secret-A1".into(),
            project: "shop".into(),
            environment: "live".into(),
            label: "web".into(),
            created_at_ms: NOW_MS - 60_000,
            expires_at_ms,
        }
    }

    fn generated() -> IssuedKey {
        IssuedKey { key: key(None), secret: Some("secret-A1b2C3".into()), ..IssuedKey::default() }
    }

    const FACTS: &str = r#""id":"9f86d081884c7d65","prefix":"secret-A1","project":"shop","environment":"live","label":"web","created_at_ms":1727999940000"#;

    #[test]
    fn key_output_matches_golden() {
        let used = |key, last_used_at_ms| WithLastUse {
            item: ListedKey { key, targets: Vec::new(), kind: "job", no_history: false, in_page: false },
            last_used_at_ms,
            last_use_complete: true,
        };
        check(
            &listed(vec![used(key(None), None), used(key(Some(NOW_MS + 90 * 86_400_000)), Some(NOW_MS))]),
            "ID                PREFIX      ENVIRONMENT  LABEL  CREATED  EXPIRES  LAST USED  TARGETS  KIND\n\
             9f86d081884c7d65  secret-A1…  shop/live    web    60s ago  -        -          -        job, with history\n\
             9f86d081884c7d65  secret-A1…  shop/live    web    60s ago  in 90d   now        -        job, with history\n",
            &format!(
                r#"{{"keys":[{{{FACTS},"expires_at_ms":null,"targets":[],"kind":"job","last_used_at_ms":null,"last_use_complete":true}},{{{FACTS},"expires_at_ms":1735776000000,"targets":[],"kind":"job","last_used_at_ms":{NOW_MS},"last_use_complete":true}}]}}"#
            ),
        );
        check(
            &issued(generated()),
            "secret-A1b2C3\n",
            &format!(r#"{{{FACTS},"expires_at_ms":null,"secret":"secret-A1b2C3"}}"#),
        );
        check(
            &issued(IssuedKey { secret: None, ..generated() }),
            "imported key 9f86d081884c7d65 of shop/live\n",
            &format!(r#"{{{FACTS},"expires_at_ms":null,"secret":null}}"#),
        );
        check(
            &issued(IssuedKey { old: Some(key(Some(NOW_MS))), ..generated() }),
            "secret-A1b2C3\n",
            &format!(
                r#"{{{FACTS},"expires_at_ms":null,"secret":"secret-A1b2C3","old":{{{FACTS},"expires_at_ms":1728000000000}}}}"#
            ),
        );
        check(
            &revoked(key(None)),
            "revoked key 9f86d081884c7d65 of shop/live\n",
            &format!(r#"{{{FACTS},"expires_at_ms":null}}"#),
        );
    }
}
