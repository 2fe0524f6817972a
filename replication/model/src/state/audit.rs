//! Builds the audit record of each command.
//!
//! Never reword a text here or in [`Refusal`](crate::outcome::Refusal). The texts are hashed, so nodes with
//! different wording diverge.

use meridian_proto::formats::PARTICULARS_STATE_VERSION;

use super::expiry::Credential;
use super::{Changes, State, queue};
use crate::audit::{self, DONE, Particulars, Record, action};
use crate::command::{Amendment, Command, Mutation, PendingChange};
use crate::credential::{Grant, KeyKind, Narrowing, Operator, Role, SdkKey, Targets};
use crate::deletion::Owner;
use crate::facts::{Action, Facts};
use crate::ids::{EnvironmentRef, KeyId, Name, Version};
use crate::mirror::MirrorChange;
use crate::outcome::Outcome;
use crate::quota::QuotaTarget;
use crate::rollout::{Pace, Policy, Signal, Step};

/// The actor of an expiry.
const CLOCK: &str = "clock";

/// Leaves space for the subject in the record of a sign-in.
const RULES_BYTES: usize = 64;

impl Changes {
    /// Adds a record for a consequence of the command.
    pub(super) fn audit(&mut self, action: &str, environment: &EnvironmentRef, detail: String) {
        self.consequences.push(at(action, environment, detail));
    }

    pub(super) fn audit_with(
        &mut self,
        action: &str,
        environment: &EnvironmentRef,
        detail: String,
        particulars: Particulars,
    ) {
        self.consequences.push(Record { particulars, ..at(action, environment, detail) });
    }

    pub(super) fn audit_of(&mut self, action: &str, owner: &Owner, detail: &str) {
        self.consequences.push(of(action, owner, detail));
    }
}

impl State {
    /// Drafts a command's record before the decision. `None` for ticks, whose expiries get a record each.
    pub(super) fn draft_record(&self, command: &Command) -> Option<Record> {
        let mut about = self.about(&command.mutation)?;
        if let Some((at, facts)) = command.mutation.written_environment().zip(command.facts.as_deref()) {
            self.add_facts(&mut about.particulars, at, facts);
        }
        Some(Record {
            time_ms: command.time_ms,
            actor: command.actor.clone(),
            origin: command.origin.clone(),
            request_id: command.request_id,
            ..about
        })
    }

    fn add_facts(&self, particulars: &mut Particulars, at: &EnvironmentRef, facts: &Facts) {
        particulars.releases_queued = !facts.takes.is_empty();
        for (id, action) in self.directory.actions(at, facts) {
            match action {
                Action::Stop => particulars.stopped.push(id),
                Action::Resume => particulars.resumed.push(id),
            }
        }
        if let Some(stop) = facts.new_pins.iter().find(|pin| pin.stop.is_some()) {
            particulars.reason.clone_from(&stop.reason);
        }
    }

    pub(super) fn draft_expiry_record(&self, credential: Credential, clock_ms: u64) -> Record {
        let about = match credential {
            Credential::Key(hash) => self.about_key(action::EXPIRE_KEY, hash.id(), ""),
            Credential::Operator(hash) => self.about_operator(action::EXPIRE_OPERATOR, hash.id(), ""),
        };
        Record { time_ms: clock_ms, actor: CLOCK.to_owned(), ..about }
    }

    pub(super) fn draft_purge_record(&self, owner: &Owner, clock_ms: u64) -> Record {
        let about = self.about(&Mutation::Purge { owner: owner.clone() }).unwrap_or_default();
        Record { time_ms: clock_ms, actor: CLOCK.to_owned(), ..about }
    }

    /// Records what a tick has caused, because the tick itself has no record.
    pub(super) fn record_by_clock(&mut self, clock_ms: u64, changes: &mut Changes) {
        for record in std::mem::take(&mut changes.consequences) {
            self.record(
                Record { time_ms: clock_ms, actor: CLOCK.to_owned(), ..record },
                &Outcome::Done,
                changes,
            );
        }
    }

    pub(super) fn record_with_consequences(
        &mut self,
        record: Record,
        outcome: &Outcome,
        changes: &mut Changes,
    ) {
        let mut consequences = std::mem::take(&mut changes.consequences);
        for consequence in &mut consequences {
            (consequence.time_ms, consequence.request_id) = (record.time_ms, record.request_id);
            (consequence.actor, consequence.origin) = (record.actor.clone(), record.origin.clone());
        }
        self.record(record, outcome, changes);
        for consequence in consequences {
            self.record(consequence, &Outcome::Done, changes);
        }
    }

    /// Completes a record with its outcome and appends it.
    pub(super) fn record(&mut self, mut record: Record, outcome: &Outcome, changes: &mut Changes) {
        if let Outcome::IdListChanged { added, removed, ids, .. } = outcome {
            let counts = format!("{added} added, {removed} removed, {ids} in the list");
            record.detail = joined([&counts, &record.detail]);
            record.particulars.what = format!("{}: {counts}", record.particulars.what);
        }
        // A refusal has changed nothing, and a flood of them should stay small.
        if self.directory.state_version() < PARTICULARS_STATE_VERSION
            || matches!(outcome, Outcome::Refused(_))
        {
            record.particulars = Particulars::default();
        }
        let after_version = match outcome {
            Outcome::Published { version, .. } => Some(*version),
            Outcome::Done | Outcome::IdListChanged { .. } | Outcome::Refused(_) => record.before_version,
        };
        let Outcome::Refused(refusal) = outcome else {
            return self
                .append_record(&Record { after_version, outcome: DONE.to_owned(), ..record }, changes);
        };
        let record = Record { after_version, outcome: refusal.to_string(), ..record };
        if self.directory.has_shares() {
            self.record_refusal(record, changes);
        } else {
            self.append_record(&record, changes);
        }
    }

    /// The action, subject and detail of a mutation.
    fn about(&self, mutation: &Mutation) -> Option<Record> {
        Some(match mutation {
            Mutation::Tick => return None,
            Mutation::ListFirstTokens { listed } => plain(
                action::NOTE,
                "cluster".to_owned(),
                self.directory.fleet.first_tokens.retirement(listed)?,
            ),
            Mutation::RaiseStateVersion { version } => {
                plain(action::RAISE_STATE_VERSION, "cluster".to_owned(), format!("to {version}"))
            }
            Mutation::CreateProject { project } => Record {
                project: project.to_string(),
                ..plain(action::CREATE_PROJECT, project.to_string(), "")
            },
            Mutation::CreateEnvironment { environment } => at(action::CREATE_ENVIRONMENT, environment, ""),
            Mutation::Delete { owner, is_forced, reason, .. } => {
                let detail = joined([if *is_forced { "forced" } else { "" }, reason]);
                match owner.at() {
                    Some(at) => self.about_release(action::DELETE_ENVIRONMENT, &at, detail),
                    None => of(action::DELETE_PROJECT, owner, &detail),
                }
            }
            Mutation::Undelete { owner } => match owner.environment {
                Some(_) => of(action::UNDELETE_ENVIRONMENT, owner, ""),
                None => of(action::UNDELETE_PROJECT, owner, ""),
            },
            Mutation::Purge { owner } => match owner.environment {
                Some(_) => of(action::PURGE_ENVIRONMENT, owner, ""),
                None => of(action::PURGE_PROJECT, owner, ""),
            },
            Mutation::CreateKey {
                environment,
                hash,
                prefix,
                label,
                valid_for_ms,
                targets,
                kind,
                no_history,
                ..
            } => {
                let terms = joined([if *no_history { "no history" } else { "" }, &validity(*valid_for_ms)]);
                let detail = key_detail(environment, prefix, &terms, targets.as_ref(), *kind, label);
                Record { subject: hash.id().to_string(), ..at(action::CREATE_KEY, environment, detail) }
            }
            Mutation::RotateKey { id, hash, overlap_ms, valid_for_ms, .. } => {
                let detail = format!("replaced by key {} after {overlap_ms} ms", hash.id());
                self.about_key(action::ROTATE_KEY, *id, &joined([&detail, &validity(*valid_for_ms)]))
            }
            Mutation::RevokeKey { id } => self.about_key(action::REVOKE_KEY, *id, ""),
            Mutation::CreateOperator {
                hash,
                prefix,
                name,
                role,
                projects,
                narrowing,
                valid_for_ms,
                ends_by_ms,
                ..
            } => {
                let who = operator_detail(*role, prefix, name, projects, narrowing);
                let renewal = if ends_by_ms.is_some() { "not renewable" } else { "" };
                let detail = joined([&validity(*valid_for_ms), renewal, &who]);
                self.about_token(action::CREATE_OPERATOR, hash.id(), projects, detail)
            }
            Mutation::RotateOperator { id, hash, overlap_ms, valid_for_ms, .. } => {
                let detail = format!("replaced by token {} after {overlap_ms} ms", hash.id());
                self.about_operator(
                    action::ROTATE_OPERATOR,
                    *id,
                    &joined([&detail, &validity(*valid_for_ms)]),
                )
            }
            Mutation::RevokeOperator { id } => self.about_operator(action::REVOKE_OPERATOR, *id, ""),
            Mutation::SetIssuer { name, issuer: Some(issuer) } => {
                let subjects = if issuer.people.is_some() { "people" } else { "pipelines" };
                let consoles = issuer.people.as_ref().map(|it| it.consoles.join(", ")).unwrap_or_default();
                let validity = validity(Some(issuer.valid_for_ms));
                let detail = joined([subjects, &validity, &issuer.url, &issuer.audience, &consoles]);
                plain(action::SET_ISSUER, name.to_string(), detail)
            }
            Mutation::SetIssuer { name, issuer: None } => plain(action::REMOVE_ISSUER, name.to_string(), ""),
            Mutation::SetIssuerRule { issuer, name, rule: Some(rule) } => {
                let conditions =
                    rule.conditions.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
                let Grant { role, projects, narrowing } = &rule.grant;
                let scopes =
                    narrowing.scopes(projects).iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
                let scopes = if scopes.is_empty() { "everything" } else { &scopes };
                let policy_only = if narrowing.is_policy_only { "policy-only " } else { "" };
                let detail = format!("{policy_only}{role} of {scopes}");
                plain(
                    action::SET_ISSUER_RULE,
                    format!("{issuer}/{name}"),
                    joined([&conditions, &detail, narrowing.approvals.as_str()]),
                )
            }
            Mutation::SetIssuerRule { issuer, name, rule: None } => {
                plain(action::REMOVE_ISSUER_RULE, format!("{issuer}/{name}"), "")
            }
            Mutation::SignIn(sign_in) => {
                let role = sign_in.grant().map_or("", |grant| grant.role.as_str());
                let rules = sign_in.rules.keys().map(Name::as_str).collect::<Vec<_>>().join(", ");
                let detail = joined([
                    &validity(Some(sign_in.issuer.valid_for_ms)),
                    &format!("{role} by {}: {}", sign_in.issuer_name, audit::truncate(rules, RULES_BYTES)),
                    &format!("subject {}", sign_in.subject),
                ]);
                plain(action::SIGN_IN, sign_in.hash.id().to_string(), detail)
            }
            Mutation::SignOut { id } => self.about_operator(action::SIGN_OUT, *id, ""),
            Mutation::ChangeIdList { list, change } => Record {
                particulars: Particulars::of(list.name.as_str(), &change.message),
                ..at(action::CHANGE_ID_LIST, &list.environment, joined([list.name.as_str(), &change.message]))
            },
            Mutation::DeleteIdList { list, .. } => {
                at(action::DELETE_ID_LIST, &list.environment, list.name.as_str())
            }
            Mutation::Reinstate { id, valid_for_ms } => match self.directory.known_key(*id) {
                Some(_) => self.about_key(action::REINSTATE, *id, &validity(*valid_for_ms)),
                None => self.about_operator(action::REINSTATE, *id, &validity(*valid_for_ms)),
            },
            Mutation::SkipVersions { floor } => {
                plain(action::SKIP_VERSIONS, "cluster".to_owned(), format!("to {floor}"))
            }
            Mutation::SetQuota { target, quota } => {
                let (action, detail) = match quota {
                    Some(quota) => (action::SET_LIMIT, quota.to_string()),
                    None => (action::CLEAR_LIMIT, String::new()),
                };
                match target {
                    QuotaTarget::Project(project) => {
                        Record { project: project.to_string(), ..plain(action, target.to_string(), detail) }
                    }
                    QuotaTarget::Key(id) => {
                        Record { subject: target.to_string(), ..self.about_key(action, *id, &detail) }
                    }
                }
            }
            Mutation::Publish { environment, document, message, pace, overrides, .. } => {
                let (action, pace) = match pace {
                    Pace::Policy => (action::PUBLISH, String::new()),
                    Pace::Named(policy) => (action::PUBLISH, format!("policy {policy}")),
                    Pace::Now => (action::PUBLISH_NOW, String::new()),
                    Pace::Switch(_) => (action::PUBLISH_NOW, "both documents of the rollout".to_owned()),
                };
                let detail =
                    joined([&format!("sha256 {}", document.digest), &pace, &overrides.describe(), message]);
                self.about_release(action, environment, detail)
            }
            Mutation::SetRolloutPolicy { name, policy: Some(policy) } => {
                plain(action::SET_ROLLOUT_POLICY, name.to_string(), policy_detail(policy))
            }
            Mutation::SetRolloutPolicy { name, policy: None } => {
                plain(action::REMOVE_ROLLOUT_POLICY, name.to_string(), "")
            }
            Mutation::UseRolloutPolicy { environment, policy } => {
                at(action::USE_ROLLOUT_POLICY, environment, policy.as_ref().map_or("", Name::as_str))
            }
            Mutation::StepRollout { environment, version, step, reason } => {
                self.about_step(environment, *version, step, reason)
            }
            Mutation::Rollback { environment, to_version, message, overrides, .. } => {
                if let (0, Some(last)) = (to_version, self.directory.last_rollout(environment)) {
                    let reason = joined([&overrides.describe(), message]);
                    return Some(self.about_step(environment, last.version, &Step::Abort, &reason));
                }
                let newest = self.directory.environment(environment).map_or(0, |head| head.head);
                let version = if *to_version == 0 { newest.saturating_sub(1) } else { *to_version };
                let detail = match self.directory.release(environment, version) {
                    Some(release) => format!("to version {version}, sha256 {}", release.digest),
                    None => format!("to version {version}"),
                };
                self.about_release(
                    action::ROLLBACK,
                    environment,
                    joined([&detail, &overrides.describe(), message]),
                )
            }
            Mutation::Amend { environment, amendment, reason } => {
                let (action, what) = match amendment {
                    Amendment::Facts => (action::AMEND_PINS, String::new()),
                    Amendment::RemovePins(names) => (action::REMOVE_PINS, selection(names)),
                    Amendment::SetPinMode(mode) => (action::SET_PIN_MODE, mode.as_str().to_owned()),
                    Amendment::Enqueue(change) => {
                        (action::QUEUE_CHANGE, joined([&queue::ids(change), &change.message]))
                    }
                    Amendment::RemoveQueued(names) => (action::REMOVE_QUEUED, selection(names)),
                    Amendment::Pending(change) => match change {
                        PendingChange::SetApprovals(is_on) => {
                            (action::SET_APPROVALS, if *is_on { "on" } else { "off" }.to_owned())
                        }
                        PendingChange::Approve { number, .. } => {
                            let ids = self.directory.queued(environment, *number).map(|it| queue::ids(it));
                            (
                                action::APPROVE_QUEUED,
                                joined([&format!("change {number}"), &ids.unwrap_or_default()]),
                            )
                        }
                        PendingChange::Pause => (action::PAUSE_QUEUE, String::new()),
                        // A check reports every half minute. The step that it lets go has a record.
                        PendingChange::Pass { .. } => return None,
                    },
                    Amendment::ResumeQueue => (action::RESUME_QUEUE, String::new()),
                    Amendment::Mirror(change) => match change {
                        MirrorChange::Add(source) => (action::ADD_MIRROR, source.format.to_string()),
                        MirrorChange::Remove => (action::REMOVE_MIRROR, String::new()),
                        MirrorChange::Pause => (action::PAUSE_MIRROR, String::new()),
                        MirrorChange::Resume { accepted } => (action::RESUME_MIRROR, accepted.join(", ")),
                        MirrorChange::EndAcceptance => (action::END_ACCEPTANCE, String::new()),
                    },
                    Amendment::SetKeptReleases(count) => (action::SET_KEPT_RELEASES, count.to_string()),
                    Amendment::SetLargeDocuments(is_on) => {
                        (action::SET_LARGE_DOCUMENTS, if *is_on { "on" } else { "off" }.to_owned())
                    }
                };
                let particulars = self.about_amendment(environment, amendment, &what, reason);
                Record { particulars, ..at(action, environment, joined([reason, &what])) }
            }
            Mutation::MovePointer { environment, version, regions } => {
                let regions: Vec<&str> = regions.iter().map(|region| region.as_str()).collect();
                let regions = if regions.is_empty() { "every region".to_owned() } else { regions.join(", ") };
                at(action::MOVE_POINTER, environment, format!("{regions} may serve version {version}"))
            }
            Mutation::SetPlacement { regions, repair_after_ms, .. } => {
                let regions: Vec<&str> = regions.iter().map(|region| region.as_str()).collect();
                let repair = repair_after_ms.map_or("never".to_owned(), |ms| format!("after {ms} ms"));
                let detail = format!("leaders in [{}], repair {repair}", regions.join(", "));
                plain(action::SET_PLACEMENT, "placement".to_owned(), detail)
            }
            Mutation::Drain { nodes, undrain } => {
                plain(if *undrain { action::UNDRAIN } else { action::DRAIN }, numbers(nodes), "")
            }
            Mutation::Retire { nodes } => plain(action::RETIRE, numbers(nodes), ""),
            // The command's own request id names the settled request.
            Mutation::Settle => plain(action::SETTLE, "request".to_owned(), ""),
            Mutation::Note { text } => plain(action::NOTE, "cluster".to_owned(), text.clone()),
        })
    }

    fn about_amendment(
        &self,
        at: &EnvironmentRef,
        amendment: &Amendment,
        what: &str,
        reason: &str,
    ) -> Particulars {
        match amendment {
            Amendment::Enqueue(change) => Particulars::of_queued(self.directory.next_number(at), change),
            Amendment::Pending(PendingChange::Approve { number, .. })
                if let Some(change) = self.directory.queued(at, *number) =>
            {
                Particulars { reason: reason.to_owned(), ..Particulars::of_queued(*number, change) }
            }
            _ => Particulars::of(what, reason),
        }
    }

    fn about_step(
        &self,
        environment: &EnvironmentRef,
        version: Version,
        step: &Step,
        reason: &str,
    ) -> Record {
        let (action, what) = match step {
            Step::Baked { .. } => (action::ADVANCE_ROLLOUT, "baked".to_owned()),
            Step::Advance { .. } => (action::ADVANCE_ROLLOUT, String::new()),
            Step::Pause { .. } => (action::PAUSE_ROLLOUT, String::new()),
            Step::Resume { .. } => (action::RESUME_ROLLOUT, String::new()),
            Step::Passed { stage, name } => (action::PASS_CHECK, format!("check {name} in stage {stage}")),
            Step::Lost(loss) => (action::ROLLOUT_VERDICT, format!("has lost clients in {}", loss.region)),
            Step::Abort => (action::ABORT_ROLLOUT, String::new()),
            Step::Revert(signal) => (action::REVERT_ROLLOUT, signal.to_string()),
            Step::Verdict(signal) => {
                let verb = if signal.reverts() { "reverted" } else { "held" };
                (action::ROLLOUT_VERDICT, format!("would have been {verb} by {signal}"))
            }
        };
        let reason = match step {
            Step::Revert(signal) | Step::Verdict(signal) => {
                reason.strip_prefix(&format!("{signal}: ")).unwrap_or(reason)
            }
            _ => reason,
        };
        let first =
            self.directory.rollout_of(environment, version).map_or(version, |rollout| rollout.version);
        Record {
            particulars: Particulars::of_rollout(first, &what, reason),
            ..self.about_release(action, environment, joined([&format!("version {version}"), &what, reason]))
        }
    }

    fn about_release(&self, action: &str, environment: &EnvironmentRef, detail: String) -> Record {
        let before_version: Option<Version> = self.directory.environment(environment).map(|head| head.head);
        Record { before_version, ..at(action, environment, detail) }
    }

    fn about_key(&self, action: &str, id: KeyId, detail: &str) -> Record {
        match self.directory.rows_with(id).known_key(id) {
            Some(SdkKey { environment, prefix, label, targets, kind, .. }) => Record {
                subject: id.to_string(),
                ..at(
                    action,
                    environment,
                    joined([detail, &key_detail(environment, prefix, "", targets.as_ref(), *kind, label)]),
                )
            },
            None => plain(action, id.to_string(), detail),
        }
    }

    fn about_operator(&self, action: &str, id: KeyId, detail: &str) -> Record {
        match self.directory.rows_with(id).known_operator(id) {
            Some(Operator { name, role, prefix, projects, narrowing, .. }) => {
                let who = operator_detail(*role, prefix, name, projects, narrowing);
                self.about_token(action, id, projects, joined([detail, &who]))
            }
            None => plain(action, id.to_string(), detail),
        }
    }

    /// From state version 4 on, the record of a token for one project is that project's, so that its admins see it. A
    /// token for several counts in the share of the first, whose operators can make such records at will.
    fn about_token(&self, action: &str, id: KeyId, projects: &[Name], detail: String) -> Record {
        let record = plain(action, id.to_string(), detail);
        let first = match projects.iter().min() {
            Some(first) if self.directory.has_shares() => first.to_string(),
            _ => String::new(),
        };
        if projects.len() == 1 {
            Record { project: first, ..record }
        } else {
            Record { charged_to: first, ..record }
        }
    }
}

fn plain(action: &str, subject: String, detail: impl Into<String>) -> Record {
    Record { action: action.to_owned(), subject, detail: detail.into(), ..Record::default() }
}

fn at(action: &str, environment: &EnvironmentRef, detail: impl Into<String>) -> Record {
    Record { project: environment.project.to_string(), ..plain(action, environment.to_string(), detail) }
}

fn of(action: &str, owner: &Owner, detail: &str) -> Record {
    Record { project: owner.project.to_string(), ..plain(action, owner.to_string(), detail) }
}

// A detail is truncated at its end. Text chosen by the client comes last, so that it cannot displace facts.

fn key_detail(
    environment: &EnvironmentRef,
    prefix: &str,
    terms: &str,
    targets: Option<&Targets>,
    kind: KeyKind,
    label: &str,
) -> String {
    let bound = targets.map_or_else(String::new, |targets| format!("bound to {targets}"));
    let kind = if kind == KeyKind::Service { "" } else { kind.as_str() };
    joined([&format!("{prefix}… of {environment}"), kind, terms, &bound, label])
}

fn operator_detail(role: Role, prefix: &str, name: &str, projects: &[Name], narrowing: &Narrowing) -> String {
    const NAME_BYTES: usize = 64;
    let scope = match projects.len() {
        0 => "everywhere".to_owned(),
        1 => "in 1 project".to_owned(),
        count => format!("in {count} projects"),
    };
    let scopes: Vec<_> = narrowing.scopes(projects).iter().map(ToString::to_string).collect();
    let policy_only = if narrowing.is_policy_only { "policy-only" } else { "" };
    let name = audit::truncate(name.to_owned(), NAME_BYTES);
    joined([
        &format!("{role} {scope}"),
        policy_only,
        narrowing.approvals.as_str(),
        &format!("{name} ({prefix}…)"),
        &scopes.join(", "),
    ])
}

fn policy_detail(policy: &Policy) -> String {
    // Another `Signal` would change this hashed text for the policies of released logs.
    let guards = Signal::ALL.map(|signal| format!("{signal}={}", policy.guards.mode(signal).as_str()));
    let stages: Vec<_> = (1..policy.stage_count())
        .map(|stage| match policy.stage_bakes_s.get(&stage) {
            Some(bake_s) => format!("{}:{bake_s}s", policy.stage_name(stage)),
            None => policy.stage_name(stage),
        })
        .collect();
    let checks = &policy.required_checks;
    let checks = if checks.is_empty() { String::new() } else { format!("requires {}", checks.join(", ")) };
    joined([
        &format!("bake {} s", policy.bake_s),
        if policy.confirm { "confirm" } else { "" },
        if policy.switches_now { "switches now" } else { "" },
        if policy.stops_now { "stops now" } else { "" },
        &guards.join(", "),
        &checks,
        &format!("stages [{}]", stages.join(", ")),
    ])
}

fn selection(names: &[String]) -> String {
    if names.is_empty() { "all".to_owned() } else { names.join(", ") }
}

fn validity(valid_for_ms: Option<u64>) -> String {
    valid_for_ms.map_or_else(String::new, |ms| format!("valid for {ms} ms"))
}

/// Joins the non-empty parts.
pub(super) fn joined<const N: usize>(parts: [&str; N]) -> String {
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("; ")
}

fn numbers(nodes: &[u64]) -> String {
    let ids: Vec<String> = nodes.iter().map(u64::to_string).collect();
    ids.join(", ")
}
