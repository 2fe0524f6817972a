//! A flag as one version has it.

use meridian_api::ramp::{Ramped, Share, ShareError, Users};
use meridian_client::proto::admin::ListObjectsRequest;
use meridian_client::proto::admin_v2::DescribeObjectsRequest;
use meridian_client::{Client, Error};
use serde_json::Value;

use crate::commands::environments;
use crate::error::CommandError;
use crate::names::EnvironmentName;
use crate::text::shell_word;

pub(in crate::commands::objects) struct Flag {
    pub(super) id: String,
    pub(in crate::commands::objects) name: String,
    pub(super) version: u64,
    /// Whether a running rollout may carry its last change.
    pub(super) is_staged: bool,
    /// The version of its last change. 0 if the node does not know it.
    changed_in: u64,
    /// Who has stopped it, and why.
    pub(super) stop: Option<String>,
    rules: Value,
    users: Users,
}

impl Flag {
    /// Has the operator's last write, because a node catches up before it lists an environment.
    pub(in crate::commands::objects) async fn read_newest(
        client: &Client,
        at: &EnvironmentName,
        id: &str,
        users: Users,
    ) -> Result<Self, CommandError> {
        environments::list(client, Some(at))
            .await
            .map_err(|error| CommandError::from(error).hint_if_missing(at))?;
        Ok(Self::read(client, at, id, users, 0).await?)
    }

    pub(super) async fn newest(&self, client: &Client, at: &EnvironmentName) -> Result<Self, CommandError> {
        Self::read_newest(client, at, &self.id, self.users).await
    }

    /// The same flag in another version. Version 0 is the newest one of the node that answers.
    pub(super) async fn in_version(
        &self,
        client: &Client,
        at: &EnvironmentName,
        version: u64,
    ) -> Result<Self, Error> {
        Self::read(client, at, &self.id, self.users, version).await
    }

    async fn read(
        client: &Client,
        at: &EnvironmentName,
        id: &str,
        users: Users,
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
        let changed_in = additions.last_change.and_then(|entry| Some(entry.release?.version));
        let stop = environment.pins.iter().rfind(|pin| pin.id == object.id && !pin.gives.is_empty());
        Ok(Self {
            name: additions.name,
            version: listed.release.ok_or(Error::Malformed { missing: "release" })?.version,
            is_staged: described.rollout > 0
                && changed_in.map_or(described.last_changes_pending, |version| version >= described.rollout),
            changed_in: changed_in.unwrap_or(0),
            rules: serde_json::from_slice(&additions.rules).unwrap_or_default(),
            stop: stop.map(|pin| pin.text.clone()),
            id: object.id,
            users,
        })
    }

    /// Whether it is on, and has a share that gives it to no user.
    pub(in crate::commands::objects) fn awaits_share(&self) -> bool {
        self.is_active() && self.rules["reach"] == "nobody" && Share::of(&self.rules, self.users).is_ok()
    }

    /// The conditions of the rule that has the share, if it has any.
    pub(in crate::commands::objects) fn condition(&self) -> Option<String> {
        Share::of(&self.rules, self.users).ok()?.condition()
    }

    fn is_active(&self) -> bool {
        self.rules["state"] == "active"
    }

    /// Who gets what, as `flag list` and the console say it.
    pub(super) fn summary(&self) -> &str {
        self.rules["summary"].as_str().unwrap_or_default()
    }

    /// The last line of an edit.
    pub(in crate::commands::objects) fn who_has(&self) -> String {
        let when = if self.is_staged { "once its rollout is done" } else { "now" };
        format!("who gets {} {when}: {}", self.name, self.summary())
    }

    pub(super) fn share(&self, at: &EnvironmentName) -> Result<Share, CommandError> {
        Share::of(&self.rules, self.users).map_err(|why| {
            let (id, word) = (&self.id, shell_word(&self.id));
            let edit = match why {
                ShareError::NoSafeValue | ShareError::OtherSafeValue => {
                    format!("declare the old value with `meridian flag value {at} {word} --safe-value VALUE`")
                }
                ShareError::SeveralParts => format!(
                    "name the percentage of each variant in `meridian flag rule add {at} {word} --split VARIANT=PERCENT,…`, with the conditions of the rule"
                ),
                ShareError::NoDefault | ShareError::Other(_) => format!(
                    "repeat the conditions of one rule in `meridian flag rule add {at} {word} --share PERCENT`, or edit it on the flags page"
                ),
            };
            if self.users == Users::EveryoneElse {
                let edit = match Share::of(&self.rules, Users::OfRule) {
                    Ok(share) if share.condition().is_none() => {
                        "leave out --everyone-else to ramp its last rule".to_owned()
                    }
                    _ => edit,
                };
                return CommandError::local(format!(
                    "{id} cannot be ramped for everyone else, because {why}"
                ))
                .hint(format!(
                    "{edit}. If an earlier ramp has changed its rule by mistake, find the version before it with \
                     `meridian history {at}`, and return to that with `meridian flag rollback`"
                ));
            }
            let error = CommandError::local(format!("{id} has no percentage to ramp, because {why}"));
            if Share::of(&self.rules, Users::EveryoneElse).is_ok() {
                error.hint(format!("--everyone-else keeps its rules, and ramps all other users; or {edit}"))
            } else {
                error.hint(edit)
            }
        })
    }

    /// Refuses a ramp to 100 % of a rule that covers only some users and is at 100 % already, as that of a flag for the staff is.
    /// Its author wants more users. The exception is a repeated ramp, whose last step was the flag's last change.
    pub(super) async fn must_be_able_to_grow(
        &self,
        client: &Client,
        at: &EnvironmentName,
        last_step: f64,
    ) -> Result<(), CommandError> {
        let share = self.share(at)?;
        if share.percent() != 100.0 || last_step != 100.0 {
            return Ok(());
        }
        let Some(condition) = share.condition() else { return Ok(()) };
        let is_repeat = self.changed_in > 1
            && match self.in_version(client, at, self.changed_in - 1).await {
                Ok(before) => before.share(at).is_ok_and(|share| share.percent() < 100.0),
                Err(Error::NotFound { .. }) => false,
                Err(error) => return Err(error.into()),
            };
        if is_repeat {
            return Ok(());
        }
        let message = format!(
            "this ramp would give {} to no further user: its rule is at 100 % already, and applies only if {condition}",
            self.id
        );
        Err(CommandError::local(message)
            .hint("add --everyone-else to keep that rule, and to ramp all other users"))
    }

    /// How to release a setting that is off, or a boolean whose percentage would apply all at once. `None` for any other flag.
    pub(in crate::commands::objects) fn gradual_release(&self, at: &EnvironmentName) -> Option<String> {
        if self.is_active() {
            return None;
        } else if self.rules["value_type"] != "boolean" {
            // Lowering the percentage of a setting would serve its old value.
            let enable = format!("it takes effect with `meridian flag enable {at} {}`", shell_word(&self.id));
            return (self.stop.is_none() && self.rules["kind"] == "flag").then_some(enable);
        }
        let share = self.share(at).ok().filter(|share| share.percent() > 0.0)?;
        let name = &self.name;
        Some(match share.condition() {
            None => format!(
                "to launch {name} gradually, first run {}; then enable it, and raise the percentage{}",
                self.ramp_to_zero(at),
                if share.has_earlier_users() {
                    ". The users of its earlier rules get it as soon as you enable it"
                } else {
                    ""
                }
            ),
            // The rule may be for the staff, who should get the flag at once, or for a whole country.
            Some(condition) => format!(
                "enabling {name} immediately gives it to {} % of the users for whom {condition}; \
                 `flag ramp --everyone-else` gives it gradually to all others",
                share.percent()
            ),
        })
    }

    /// The command that sets the share of the same users to 0, and waits its turn under a rollout policy.
    pub(super) fn ramp_to_zero(&self, at: &EnvironmentName) -> String {
        let option = if self.users == Users::EveryoneElse { " --everyone-else" } else { "" };
        format!("`meridian flag ramp {at} {} 0{option} --queue --wait`", shell_word(&self.id))
    }

    pub(super) fn ramped(&self, at: &EnvironmentName) -> Result<Ramped<'_>, CommandError> {
        Ok(Ramped { id: &self.id, rules: &self.rules, share: self.share(at)? })
    }

    /// A ramp never switches a flag on, because a job that runs again would undo a colleague's kill switch.
    ///
    /// It names the command that does so only if the share is within `allowed_percent`, because that share applies at once.
    pub(super) fn why_inactive(&self, at: &EnvironmentName, allowed_percent: f64) -> Option<String> {
        if self.is_active() {
            return None;
        }
        let (state, command) = if self.stop.is_some() { ("stopped", "resume") } else { ("off", "enable") };
        let id = shell_word(&self.id);
        let percent = self.share(at).ok()?.percent();
        Some(if percent <= allowed_percent {
            format!(
                "{id} is {state}, so its percentage applies only after `meridian flag {command} {at} {id}`"
            )
        } else {
            let lower = self.ramp_to_zero(at);
            format!(
                "{id} is {state}, and would jump to {percent} % if you {command} it now; first run {lower}"
            )
        })
    }
}
