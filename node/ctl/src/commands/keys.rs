//! SDK keys. A secret is in a view only right after it was made.

use std::io::{self, Write};

use meridian_client::Secret;
use meridian_client::proto::admin;
use serde::{Serialize, Serializer};

use crate::table::Table;
use crate::view::{View, age, clean, until};

/// `key list`
#[derive(Serialize)]
pub(crate) struct Keys {
    keys: Vec<Key>,
}

/// `key create`: in text the secret alone, so that it can be taken into a variable.
#[derive(Serialize)]
pub(crate) struct CreatedKey {
    #[serde(flatten)]
    key: Key,
    /// Absent for an imported one: whoever gave it has it.
    #[serde(serialize_with = "exposed")]
    secret: Option<Secret>,
}

/// `key rotate`: as `key create`.
#[derive(Serialize)]
pub(crate) struct RotatedKey {
    #[serde(flatten)]
    created: CreatedKey,
    /// The one that goes, as it is from now on.
    old: Key,
}

/// `key revoke`
#[derive(Serialize)]
#[serde(transparent)]
pub(crate) struct RevokedKey(Key);

#[derive(Serialize)]
struct Key {
    id: String,
    prefix: String,
    project: String,
    environment: String,
    label: String,
    created_at_ms: u64,
    /// Absent: until it is revoked.
    expires_at_ms: Option<u64>,
}

impl From<Vec<admin::SdkKey>> for Keys {
    fn from(keys: Vec<admin::SdkKey>) -> Self {
        Self { keys: keys.into_iter().map(Key::from).collect() }
    }
}

impl From<admin::SdkKey> for RevokedKey {
    fn from(key: admin::SdkKey) -> Self {
        Self(key.into())
    }
}

impl From<admin::SdkKey> for Key {
    fn from(key: admin::SdkKey) -> Self {
        let admin::SdkKey { id, prefix, project, environment, label, created_at_ms, expires_at_ms } = key;
        Self { id, prefix, project, environment, label, created_at_ms, expires_at_ms }
    }
}

impl CreatedKey {
    /// `secret` is the one made here, `None` for an imported one.
    pub(crate) fn new(key: admin::SdkKey, secret: Option<Secret>) -> Self {
        Self { key: key.into(), secret }
    }
}

impl RotatedKey {
    /// As [`CreatedKey::new`].
    pub(crate) fn new(key: admin::SdkKey, old: admin::SdkKey, secret: Option<Secret>) -> Self {
        Self { created: CreatedKey::new(key, secret), old: old.into() }
    }
}

impl View for Keys {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(["ID", "PREFIX", "ENVIRONMENT", "LABEL", "CREATED", "EXPIRES"]);
        for key in &self.keys {
            table.row([
                key.id.clone(),
                format!("{}…", key.prefix),
                format!("{}/{}", key.project, key.environment),
                key.label.clone(),
                age(now_ms, key.created_at_ms),
                until(now_ms, key.expires_at_ms),
            ]);
        }
        table.write(to)
    }
}

impl View for CreatedKey {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        match &self.secret {
            Some(secret) => writeln!(to, "{}", secret.expose()),
            None => {
                let Key { id, project, environment, .. } = &self.key;
                writeln!(to, "imported key {} of {}/{}", clean(id), clean(project), clean(environment))
            }
        }
    }
}

impl View for RotatedKey {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        self.created.text(now_ms, to)
    }
}

impl View for RevokedKey {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let Key { id, project, environment, .. } = &self.0;
        writeln!(to, "revoked key {} of {}/{}", clean(id), clean(project), clean(environment))
    }
}

fn exposed<S: Serializer>(secret: &Option<Secret>, serializer: S) -> Result<S::Ok, S::Error> {
    secret.as_ref().map(Secret::expose).serialize(serializer)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::view::golden::{NOW_MS, check};

    fn key(expires_at_ms: Option<u64>) -> admin::SdkKey {
        admin::SdkKey {
            id: "9f86d081884c7d65".into(),
            prefix: "secret-A1".into(),
            project: "shop".into(),
            environment: "live".into(),
            label: "web".into(),
            created_at_ms: NOW_MS - 60_000,
            expires_at_ms,
        }
    }

    const FACTS: &str = r#""id":"9f86d081884c7d65","prefix":"secret-A1","project":"shop","environment":"live","label":"web","created_at_ms":1727999940000"#;

    #[test]
    fn keys() {
        check(
            &Keys::from(vec![key(None), key(Some(NOW_MS + 90 * 86_400_000))]),
            "ID                PREFIX      ENVIRONMENT  LABEL  CREATED  EXPIRES\n\
             9f86d081884c7d65  secret-A1…  shop/live    web    60s ago  -\n\
             9f86d081884c7d65  secret-A1…  shop/live    web    60s ago  in 90d\n",
            &format!(
                r#"{{"keys":[{{{FACTS},"expires_at_ms":null}},{{{FACTS},"expires_at_ms":1735776000000}}]}}"#
            ),
        );
        check(
            &CreatedKey::new(key(None), Some("secret-A1b2C3".into())),
            "secret-A1b2C3\n",
            &format!(r#"{{{FACTS},"expires_at_ms":null,"secret":"secret-A1b2C3"}}"#),
        );
        check(
            &CreatedKey::new(key(None), None),
            "imported key 9f86d081884c7d65 of shop/live\n",
            &format!(r#"{{{FACTS},"expires_at_ms":null,"secret":null}}"#),
        );
        check(
            &RotatedKey::new(key(None), key(Some(NOW_MS)), Some("secret-A1b2C3".into())),
            "secret-A1b2C3\n",
            &format!(
                r#"{{{FACTS},"expires_at_ms":null,"secret":"secret-A1b2C3","old":{{{FACTS},"expires_at_ms":1728000000000}}}}"#
            ),
        );
        check(
            &RevokedKey::from(key(None)),
            "revoked key 9f86d081884c7d65 of shop/live\n",
            &format!(r#"{{{FACTS},"expires_at_ms":null}}"#),
        );
    }
}
