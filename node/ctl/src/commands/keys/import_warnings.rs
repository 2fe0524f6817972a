//! Warns of an imported secret that looks like a mistake, or that reads more here than at its vendor.
//!
//! It never refuses, because scripts may rely on such an import. No warning quotes the secret.

use std::path::Path;

use meridian_client::proto::admin::{GetReleaseRequest, SdkKey};
use meridian_client::{Client, Secret};
use serde::Deserialize;

use crate::output::Output;
use crate::text::shell_word;

const SEVERAL_PROJECTS: &str = "[]";

/// A key whose secret the operator has brought along.
pub(crate) struct Imported<'a> {
    pub(crate) secret: &'a Secret,
    pub(crate) key: &'a SdkKey,
    pub(crate) targets: &'a [String],
    /// The option of `key create` for its kind, such as `public`.
    pub(crate) kind: Option<&'a str>,
    pub(crate) no_history: bool,
}

/// What a token of Unleash spells out: `PROJECT:ENVIRONMENT.HASH`.
struct UnleashToken<'a> {
    /// `*` for all projects, or [`SEVERAL_PROJECTS`].
    project: &'a str,
    /// `*` for all.
    environment: &'a str,
}

impl<'a> UnleashToken<'a> {
    fn parse(secret: &'a str) -> Option<Self> {
        let (project, rest) = secret.split_once(':')?;
        let (environment, _) = rest.rsplit_once('.')?;
        let is_name = |text: &str| {
            !text.is_empty() && text.chars().all(|it| it.is_ascii_alphanumeric() || "*[]-_.~".contains(it))
        };
        (is_name(project) && is_name(environment)).then_some(Self { project, environment })
    }
}

impl Imported<'_> {
    /// Gives one warning at most, because the commands of two would undo each other.
    pub(super) async fn warn(&self, client: &Client, output: Output) {
        let source = self.source_environment(client).await;
        self.warn_beside(source, output);
    }

    /// As [`Self::warn`], for a mirror's own token, whose flags an environment without a document is about to get.
    pub(crate) async fn warn_for_mirror(&self, client: &Client, output: Output) {
        match self.source_environment(client).await {
            None => self.warn_of_secret(output),
            source => self.warn_beside(source, output),
        }
    }

    fn warn_beside(&self, source: Option<String>, output: Output) {
        match self.of_environment(source) {
            Some(warning) => output.warn(&warning),
            None => self.warn_of_secret(output),
        }
    }

    /// Gives the warning that follows from the secret alone.
    fn warn_of_secret(&self, output: Output) {
        let commands = self.import_again(&self.environment());
        if let Some(mistake) = mistake(self.secret.expose()) {
            output.warn(&format!(
                "the secret {mistake}, and the key is that very text. If that is wrong, put only the secret into FILE, and run {commands}"
            ));
        } else if let Some(project) = self.unbound_project() {
            let there = match project {
                SEVERAL_PROJECTS => "some projects, each of which needs a --target".to_owned(),
                project => format!("the project {project}"),
            };
            let here =
                if self.targets.is_empty() { "all projects".to_owned() } else { self.targets.join(", ") };
            output.warn(&format!(
                "at Unleash this token reads only {there}. Here it reads {here}. To bind it, run {commands}"
            ));
        }
    }

    /// The project that the token names, unless the key is bound to it.
    fn unbound_project(&self) -> Option<&str> {
        let project = UnleashToken::parse(self.secret.expose())?.project;
        let is_bound = match project {
            "*" => true,
            SEVERAL_PROJECTS => !self.targets.is_empty(),
            project => self.targets == [project],
        };
        (!is_bound).then_some(project)
    }

    /// Warns of a token for another environment of Unleash than the one that the flags come from.
    fn of_environment(&self, source: Option<String>) -> Option<String> {
        let named =
            Some(UnleashToken::parse(self.secret.expose())?.environment).filter(|named| *named != "*")?;
        let here = match source {
            Some(source) if source == named => return None,
            Some(source) => format!("has the flags of {source}. To move the token"),
            None if self.key.environment == named || self.unbound_project().is_some() => return None,
            None => "has no document that names its environment. If the token belongs elsewhere".to_owned(),
        };
        let other = format!("{}/ENV", self.key.project);
        Some(format!(
            "at Unleash this token reads only the environment {named}, and {} {here}, first let {other} mirror {named}. Then run {}",
            self.environment(),
            self.import_again(&other)
        ))
    }

    /// Unleash writes the environment into each document.
    async fn source_environment(&self, client: &Client) -> Option<String> {
        #[derive(Deserialize)]
        struct Document {
            query: Query,
        }
        #[derive(Deserialize)]
        struct Query {
            environment: String,
        }
        // Other secrets are not worth the download.
        UnleashToken::parse(self.secret.expose())?;
        let SdkKey { project, environment, .. } = self.key.clone();
        let newest = client.release(GetReleaseRequest { project, environment, version: 0 }).await.ok()?;
        Some(serde_json::from_slice::<Document>(&newest.document).ok()?.query.environment)
    }

    fn environment(&self) -> String {
        format!("{}/{}", self.key.project, self.key.environment)
    }

    /// The commands that replace this key by a bound one.
    fn import_again(&self, environment: &str) -> String {
        let targets: &[String] = match self.unbound_project() {
            Some(SEVERAL_PROJECTS) => &["PROJECT".to_owned()],
            Some(project) => &[project.to_owned()],
            None => self.targets,
        };
        let mut words = vec![environment.to_owned()];
        words.extend(self.kind.map(|kind| format!("--{kind}")));
        words.extend(self.no_history.then(|| "--no-history".to_owned()));
        words.extend(targets.iter().map(|target| format!("--target {}", shell_word(target))));
        words
            .extend((!self.key.label.is_empty()).then(|| format!("--label {}", shell_word(&self.key.label))));
        format!(
            "`meridian key revoke {} && meridian key create {} --import - < FILE`",
            self.key.id,
            words.join(" ")
        )
    }
}

/// Base64 has `/` and a final `=`, but no dot.
fn mistake(secret: &str) -> Option<&'static str> {
    let is_quoted = secret.starts_with(['"', '\'', '`']) || secret.ends_with(['"', '\'', '`']);
    let is_assignment = secret.trim_end_matches('=').contains('=');
    let has_extension =
        secret.rsplit_once('.').is_some_and(|(_, end)| ["key", "txt", "token", "secret"].contains(&end));
    let is_path = has_extension
        || secret.starts_with(['/', '~', '@'])
        || secret.contains(['/', '\\']) && secret.contains('.')
        || Path::new(secret).exists();
    if is_assignment {
        Some("looks like NAME=VALUE")
    } else if is_quoted {
        Some("has quotes")
    } else {
        is_path.then_some("looks like the path of a file")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_are_told_from_secrets() {
        for secret in ["secret-A1b2C3d4E5f6", "*:production.0123456789abcdef", "ab/cd+ef0123456789AB=="] {
            assert_eq!(mistake(secret), None, "{secret}");
        }
        for (secret, told) in [
            ("tokens/web-production.pem", "path"),
            ("web-production.key", "path"),
            ("/run/secrets/unleash", "path"),
            ("\"secret-A1b2C3d4E5f6\"", "quotes"),
            ("UNLEASH_TOKEN='*:production.0123456789abcdef'", "NAME="),
        ] {
            assert!(mistake(secret).is_some_and(|mistake| mistake.contains(told)), "{secret}");
        }
    }
}
