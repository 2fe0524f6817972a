//! A flag as one version has it.

use meridian_client::proto::admin::ListObjectsRequest;
use meridian_client::proto::admin_v2::{DescribeObjectsRequest, Edit, Objects, Origin, edit};
use meridian_client::{Client, Error};
use serde_json::Value;

use super::share::Share;
use crate::commands::environments;
use crate::error::CommandError;
use crate::names::EnvironmentName;
use crate::text::shell_word;

pub(in crate::commands::objects) struct Flag {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) version: u64,
    /// Parsed, because a publish may change only its layout.
    pub(super) content: Value,
    /// Whether a running rollout may carry its last change.
    pub(super) is_staged: bool,
    /// The origin whose files the environment follows.
    pub(super) source: Origin,
    /// Who has stopped it, and why.
    pub(super) stop: Option<String>,
    rules: Value,
}

impl Flag {
    /// Has the operator's last write, because a node catches up before it lists an environment.
    pub(in crate::commands::objects) async fn read_newest(
        client: &Client,
        at: &EnvironmentName,
        id: &str,
    ) -> Result<Self, CommandError> {
        environments::list(client, Some(at))
            .await
            .map_err(|error| CommandError::from(error).hint_if_missing(at))?;
        Ok(Self::read(client, at, id, 0).await?)
    }

    /// Version 0 is the newest one of the node that answers.
    pub(super) async fn read(
        client: &Client,
        at: &EnvironmentName,
        id: &str,
        version: u64,
    ) -> Result<Self, Error> {
        let (project, environment) = at.parts();
        let mut request = DescribeObjectsRequest::default();
        request.base = Some(ListObjectsRequest { project, environment, version, ..Default::default() });
        id.clone_into(&mut request.id);
        let mut described = client.describe_objects(request).await?;
        let mut listed = described.base.unwrap_or_default();
        let (object, additions) = listed
            .objects
            .pop()
            .zip(described.additions.pop())
            .ok_or(Error::Malformed { missing: "object" })?;
        let environment = described.environment.unwrap_or_default();
        let last_change = additions.last_change.and_then(|entry| entry.release);
        let stop = environment.pins.iter().rfind(|pin| pin.id == object.id && !pin.gives.is_empty());
        let as_text = |_| Value::from(String::from_utf8_lossy(&object.text));
        Ok(Self {
            name: additions.name,
            version: listed.release.ok_or(Error::Malformed { missing: "release" })?.version,
            content: serde_json::from_slice(&object.text).unwrap_or_else(as_text),
            is_staged: described.rollout > 0
                && last_change.map_or(described.last_changes_pending, |it| it.version >= described.rollout),
            source: environment.source(),
            rules: serde_json::from_slice(&additions.rules).unwrap_or_default(),
            stop: stop.map(|pin| pin.text.clone()),
            id: object.id,
        })
    }

    /// Whether it is on, and has a share that gives it to no user.
    pub(in crate::commands::objects) fn awaits_share(&self) -> bool {
        self.rules["state"] == "active" && self.rules["reach"] == "nobody" && Share::of(&self.rules).is_ok()
    }

    pub(super) fn share(&self, at: &EnvironmentName) -> Result<Share, CommandError> {
        Share::of(&self.rules).map_err(|why| {
            CommandError::local(format!("{} has no share to ramp, because {why}", self.id)).hint(format!(
                "edit it on the flags page, or with `meridian flag get {at} {}` and `meridian flag set`",
                shell_word(&self.id)
            ))
        })
    }

    pub(super) fn with_share(&self, at: &EnvironmentName, percent: f64) -> Result<Objects, CommandError> {
        let share = self.share(at)?;
        let rules = if share.percent() == percent { self.rules.clone() } else { share.rules_with(percent) };
        Ok(self.edit(|edit| edit.content = Some(edit::Content::Rules(rules.to_string().into()))))
    }

    pub(super) fn stop(&self) -> Objects {
        self.edit(|edit| edit.active = Some(false))
    }

    /// A ramp never switches a flag on, because a job that runs again would undo a colleague's kill switch.
    pub(super) fn why_inactive(&self, at: &EnvironmentName) -> Option<String> {
        let (state, command) = if self.stop.is_some() { ("stopped", "resume") } else { ("off", "enable") };
        let id = shell_word(&self.id);
        (self.rules["state"] != "active").then(|| {
            format!("{id} is {state}, so its share applies only after `meridian flag {command} {at} {id}`")
        })
    }

    fn edit(&self, fill: impl FnOnce(&mut Edit)) -> Objects {
        let mut edit = Edit::default();
        edit.id.clone_from(&self.id);
        fill(&mut edit);
        let mut objects = Objects::default();
        objects.edits = vec![edit];
        objects
    }
}
