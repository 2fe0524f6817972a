//! The changes of one environment, which are checked together and made in their order.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::mem;

use meridian_client::proto::admin_v2::{Mode, WriteResponse};
use meridian_client::proto::documents::REST;
use serde_json::json;

use super::agreement::Subject;
use super::apply::Applier;
use super::id_lists::{PlannedList, pin_id};
use super::plan::{self, Plan};
use super::policies::ChangedChoice;
use super::release::PlannedRelease;
use super::schemas::PlannedSchemas;
use super::token::Right;
use super::undone::Item;
use super::wait::Awaited;
use super::writes;
use crate::commands::id_lists::Changed;
use crate::commands::publish::{Change, ChangeKind};
use crate::commands::write;
use crate::error::CommandError;
use crate::names::EnvironmentName;
use crate::view::line;

/// A change leaves it once it is made.
pub(super) struct Work {
    pub(super) at: EnvironmentName,
    pub(super) choice: Option<ChangedChoice>,
    pub(super) lists: VecDeque<PlannedList>,
    pub(super) release: Option<PlannedRelease>,
    schemas: Option<PlannedSchemas>,
    agreements: Vec<Subject>,
    /// The attempts of `--wait` that have failed.
    pub(super) failures: u32,
}

impl Work {
    /// Takes the changes of environments out of a plan, sorted by name.
    pub(super) fn take_all(plan: &mut Plan) -> Result<Vec<Self>, CommandError> {
        let mut works = BTreeMap::new();
        for choice in mem::take(&mut plan.rollouts.policy_choices) {
            let work = Self::entry(&mut works, choice.name())?;
            work.choice = Some(choice);
        }
        for list in mem::take(&mut plan.lists) {
            Self::entry(&mut works, list.environment())?.lists.push_back(list);
        }
        for release in mem::take(&mut plan.changes) {
            let work = Self::entry(&mut works, release.name())?;
            work.release = Some(release);
        }
        for schemas in mem::take(&mut plan.schemas) {
            let work = Self::entry(&mut works, schemas.name())?;
            work.schemas = Some(schemas);
        }
        for it in mem::take(&mut plan.agreements) {
            Self::entry(&mut works, format!("{}/{}", it.project, it.environment))?.agreements.push(it.on);
        }
        Ok(works.into_values().collect())
    }

    /// What is left to do.
    pub(super) fn item(&self) -> Item {
        let choice = self.choice.iter().map(|_| "policy".to_owned());
        let lists = self.lists.iter().map(|list| pin_id(&list.name().name));
        let document = self.release.iter().map(|_| "document".to_owned());
        let changes = choice
            .chain(lists)
            .chain(document)
            .chain(self.schemas.iter().map(|_| "schemas".to_owned()))
            .collect();
        let (project, environment) = self.at.parts();
        Item { project: Some(project), environment: Some(environment), changes }
    }

    pub(super) fn has_changes(&self) -> bool {
        self.choice.is_some() || !self.lists.is_empty() || self.release.is_some() || self.schemas.is_some()
    }

    pub(super) async fn apply(&mut self, applier: &mut Applier<'_>) -> Result<(), CommandError> {
        let client = applier.run.client;
        let name = self.at.to_string();
        if self.has_changes() {
            applier.state.create_environment(client, &self.at).await?;
        }
        let version = applier.state.head(&name).version;
        self.agreements
            .retain(|on| !matches!(on, Subject::Document { version: planned, .. } if *planned != version));
        if let Some(choice) = &self.choice {
            applier.made(&choice.apply(client).await?);
            self.choice = None;
        }
        // Lists precede the document, because a new rule would take a missing list for an empty one.
        while let Some(list) = self.lists.front() {
            let mut options = applier.overrides.list_options(&list.pins);
            options.message.clone_from(&applier.message);
            list.warnings.iter().for_each(|warning| applier.run.output.note(warning));
            let response = client.write(list.difference.request(options)?).await.map_err(writes::failed)?;
            applier.made(&Changed::of_difference(list.summary(), response));
            self.lists.pop_front();
        }
        if let Some(release) = &self.release {
            let response = publish(applier, release).await?;
            let version = response.schedule.as_ref().map_or(response.newest_version, |it| it.version);
            applier.awaited.push(Awaited { at: self.at.clone(), version, is_quiet: false });
            applier.made(&Change::written(ChangeKind::Publish, &self.at, response));
            self.release = None;
        }
        if let Some(planned) = &self.schemas {
            planned.send(client, &self.at, Mode::Unspecified).await?;
            for (schema, text) in planned.schemas.iter().zip(planned.lines("is set")) {
                let set = json!({ "project": planned.project, "environment": planned.environment, "schema": schema.flag });
                applier.made(&line(set, |_, _| text.clone()));
            }
            self.schemas = None;
        }
        if applier.run.token.has(Right::Publisher) {
            self.agree(applier).await?;
        }
        Ok(())
    }

    async fn agree(&mut self, applier: &mut Applier<'_>) -> Result<(), CommandError> {
        let client = applier.run.client;
        let name = self.at.to_string();
        let pins = applier.state.pins(client, &name).await?;
        let mut has_source = applier.state.has_source(&name);
        for on in mem::take(&mut self.agreements) {
            // One list is enough to set the source, and only a pinned one has more to say.
            if let Subject::List { list, .. } = &on
                && has_source
                && pins.iter().all(|pin| pin.id != pin_id(list))
            {
                continue;
            }
            for pin in on.send(client, &self.at, applier.overrides.keep_pins).await? {
                let (project, environment) = self.at.parts();
                let pinned = if pin.id == REST { "the document" } else { &pin.id };
                let text = format!("{name}: the pin of {pinned} has ended, because the file has its change");
                let ended = json!({ "project": project, "environment": environment, "ended_pin": pin });
                applier.made(&line(ended, |_, _| text.clone()));
            }
            has_source = true;
        }
        Ok(())
    }

    fn entry(works: &mut BTreeMap<String, Self>, name: String) -> Result<&mut Self, CommandError> {
        match works.entry(name) {
            Entry::Occupied(known) => Ok(known.into_mut()),
            Entry::Vacant(new) => {
                let at = plan::parse(new.key())?;
                Ok(new.insert(Self {
                    at,
                    choice: None,
                    lists: VecDeque::new(),
                    release: None,
                    schemas: None,
                    agreements: Vec::new(),
                    failures: 0,
                }))
            }
        }
    }
}

async fn publish(applier: &Applier<'_>, release: &PlannedRelease) -> Result<WriteResponse, CommandError> {
    let mut options = applier.overrides.document_options(&release.undoes.pins);
    options.with_descriptions = true;
    options.schemas = release.schemas.iter().cloned().map(Into::into).collect();
    options.expect_version = Some(release.expect_version);
    options.message.clone_from(&applier.message);
    let what = write::document(release.format, release.document.clone().into());
    let mut request = write::request_to(&release.project, &release.environment, what, options);
    request.request_id.clone_from(&release.request_id);
    applier.run.client.write(request).await.map_err(writes::failed)
}
