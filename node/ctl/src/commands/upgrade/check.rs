//! `meridian upgrade check`: what an upgrade from the previous release would change for users.
//!
//! It only reads, and only with calls that the previous release has. A document that it cannot read fails the check.

use std::collections::BTreeSet;
use std::io::{self, Write};

use meridian_client::Client;
use meridian_client::proto::admin::{GetReleaseRequest, ListRolloutsRequest};
use meridian_client::proto::documents::REST;
use serde::Serialize;
use serde_json::json;

use super::splits::{self, FIELD, Moves};
use crate::error::CommandError;
use crate::exit;
use crate::output::{Exit, Output};
use crate::text::{clean, counted, shell_word};
use crate::view::View;

#[derive(Default, Serialize)]
struct Checked {
    /// The environments in flagd's format that the token may read.
    environment_count: usize,
    /// Those of them in which somebody would move.
    environments: Vec<Moving>,
}

#[derive(Serialize)]
struct Moving {
    environment: String,
    /// The flags in which any user may get another variant.
    flags: BTreeSet<String>,
    /// Those in which only users whose id has characters outside ASCII may.
    flags_for_ids_outside_ascii: BTreeSet<String>,
    /// Keeps all users where they are. A mirror leaves this edit alone, like any other.
    command: String,
}

pub(super) async fn run(client: &Client, output: Output) -> Result<(), Exit> {
    let projects = client.projects().await?;
    let running = client.rollouts(ListRolloutsRequest { running: true, ..Default::default() }).await?;
    let mut checked = Checked::default();
    for project in projects {
        for environment in project.environments {
            if environment.format != splits::FORMAT.number() {
                continue;
            }
            let place = (&project.name, &environment.name);
            // The regions that a rollout has not reached serve the version before it.
            let rollout = running.environments.iter().find(|it| (&it.project, &it.environment) == place);
            let earlier = rollout.and_then(|it| it.rollout.as_ref()).map_or(0, |it| it.from_version);
            let mut moving = Moving::new(format!("{}/{}", place.0, place.1));
            for version in [earlier, environment.version] {
                if version > 0 {
                    let (project, environment) = (place.0.clone(), place.1.clone());
                    let release = client.release(GetReleaseRequest { project, environment, version }).await?;
                    moving.add(&release.document)?;
                }
            }
            checked.environment_count += 1;
            if moving.flags.len() + moving.flags_for_ids_outside_ascii.len() > 0 {
                checked.environments.push(moving);
            }
        }
    }
    output.show(&checked)?;
    if checked.moves_anybody() { Err(Exit::Code(exit::UNHEALTHY)) } else { Ok(()) }
}

impl Checked {
    fn moves_anybody(&self) -> bool {
        self.environments.iter().any(|it| !it.flags.is_empty())
    }
}

impl Moving {
    fn new(environment: String) -> Self {
        let patch = json!({REST: {"metadata": {FIELD: "text"}}});
        let command = format!("echo '{patch}' | meridian flag set {} - --merge", shell_word(&environment));
        Self { environment, flags: BTreeSet::new(), flags_for_ids_outside_ascii: BTreeSet::new(), command }
    }

    fn add(&mut self, document: &[u8]) -> Result<(), CommandError> {
        let document = serde_json::from_slice(document).map_err(|error| {
            CommandError::local(format!("cannot check the splits of {}: {error}", self.environment))
        })?;
        for (flag, moves) in splits::of_flags(&document) {
            match moves {
                Moves::Nobody => continue,
                Moves::IdsOutsideAscii => self.flags_for_ids_outside_ascii.insert(flag.to_owned()),
                Moves::Anybody => self.flags.insert(flag.to_owned()),
            };
        }
        Ok(())
    }
}

impl View for Checked {
    fn text(&self, _: u64, to: &mut dyn Write) -> io::Result<()> {
        let read = counted(self.environment_count, "environment");
        if self.environments.is_empty() {
            return writeln!(to, "checked {read} with flagd's format: the upgrade moves no user");
        }
        writeln!(
            to,
            "checked {read} with flagd's format: after the upgrade, nodes assign some users to other variants"
        )?;
        for Moving { environment, flags, flags_for_ids_outside_ascii, .. } in &self.environments {
            for flag in flags {
                writeln!(to, "  {environment}: any user of {}", clean(flag))?;
            }
            if !flags_for_ids_outside_ascii.is_empty() {
                let flags = counted(flags_for_ids_outside_ascii.len(), "flag");
                writeln!(
                    to,
                    "  {environment}: in {flags}, only users whose id has characters outside ASCII"
                )?;
            }
        }
        writeln!(
            to,
            "This concerns browsers and other OFREP clients, but not providers that evaluate flags themselves."
        )?;
        if !self.moves_anybody() {
            writeln!(to, "If all your ids are ASCII, there is nothing to do.")?;
        }
        writeln!(
            to,
            "\nTo keep every user where they are, set this field, and copy it into any file that you publish:"
        )?;
        for Moving { command, .. } in &self.environments {
            writeln!(to, "  {command}")?;
        }
        writeln!(
            to,
            r#"Write "cbor" instead of "text" to move the users now, to where flagd's current providers have them."#
        )
    }
}
