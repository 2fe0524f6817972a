//! SDK keys. The client generates a secret, and the node keeps only its hash and prefix.

use meridian_model::credential::parse_key;
use meridian_model::{KeyHash, KeyId, KeyKind, Mutation, Outcome, Refusal, SdkKey, Targets};
use meridian_proto::admin::{
    self, CreateKeyRequest, KeyTargets, ListKeyTargetsResponse, ListKeysRequest, ListKeysResponse,
    RevokeKeyRequest, RevokeKeyResponse, RotateKeyRequest, RotateKeyResponse,
};
use meridian_proto::admin_v2::{
    self, IssueKeyRequest, IssueKeyResponse, ListKeyKindsRequest, ListKeyKindsResponse,
};
use meridian_serve::grpc::{MAX_RESPONSE_BYTES, lookup};
use prost::Message;
use tonic::Status;

use super::caller::Caller;
use super::change::{overlap, text, validity, validity_after_rotation};
use super::operators::new_secret;
use super::targets::{self, check_targets};
use crate::{status, wire};

mod imports;

/// The rights that a request asks for.
#[derive(Clone, Default)]
pub(super) struct KeyOptions {
    pub(super) targets: Option<Targets>,
    kind: KeyKind,
    history: bool,
    no_history: bool,
    is_server: bool,
}

impl KeyOptions {
    fn of(key: &SdkKey) -> Self {
        Self {
            targets: key.targets.clone(),
            kind: key.kind,
            history: !key.no_history,
            no_history: key.is_in_page(),
            is_server: key.kind != KeyKind::Public,
        }
    }

    /// The key reads rules although it stands in a web page.
    fn is_for_page(&self) -> bool {
        self.kind == KeyKind::Job && self.no_history
    }

    /// Whether a stored key is what these options ask for. Its history may come from the default of an earlier release.
    fn describe(&self, key: &SdkKey) -> bool {
        (&key.targets, key.kind, key.is_in_page()) == (&self.targets, self.kind, self.is_for_page())
            && if key.no_history { !self.history } else { !self.no_history }
    }
}

pub(super) async fn create_key(
    caller: &Caller,
    request: CreateKeyRequest,
    asked: KeyOptions,
) -> Result<IssueKeyResponse, Status> {
    let change = caller.change(&request.request_id)?;
    let environment = lookup::environment_name(&request.project, &request.environment)?;
    let label = text("label", request.label)?;
    let valid_for_ms = validity(request.valid_for_ms)?;
    // Without the barrier, a new leader may know neither the environment nor the key.
    caller.outcome(change.id).await?;
    let directory = &caller.view()?.directory;
    directory.find_environment(&environment).map_err(|unknown| status::refusal(&unknown))?;

    // Provisioning tools repeat an import, which succeeds if it asks for the key that exists.
    let narrowed = imports::narrowed(&request.secret, &environment, asked.clone());
    let is_asked_for = |key: &&SdkKey| {
        (&key.environment, &key.label) == (&environment, &label)
            && key.expires_at_ms == valid_for_ms.map(|time| key.created_at_ms.saturating_add(time))
            && (asked.describe(key) || narrowed.as_ref().is_ok_and(|narrowed| narrowed.describe(key)))
    };
    let stored = || {
        caller
            .handle()
            .catalog()
            .view()
            .directory
            .key(&KeyHash::of(&request.secret))
            .filter(is_asked_for)
            .map(issued)
    };
    if let Some(stored) = stored() {
        return Ok(stored);
    }
    let options = narrowed.clone()?;
    let (hash, prefix) = new_secret(caller, parse_key(&request.secret, options.kind))?;
    imports::check_environment(caller, &request.secret, &environment).await?;
    let warnings = match &options.targets {
        Some(targets) => check_targets(caller, &environment, targets).await?,
        None => Vec::new(),
    };

    let is_server_job = options.kind == KeyKind::Job && !options.is_for_page();
    let no_history = options.no_history || (!options.history && options.kind != KeyKind::Public);
    let creation = Mutation::CreateKey {
        environment: environment.clone(),
        hash,
        prefix,
        label: label.clone(),
        valid_for_ms,
        targets: options.targets,
        kind: options.kind,
        no_history,
        on_server: is_server_job && no_history,
    };
    let mut response = match (&change.decide(creation).await?.outcome, stored()) {
        (Outcome::Refused(Refusal::Exists(_)), Some(stored)) => stored,
        (Outcome::Refused(refusal), _) => return Err(status::refusal(refusal)),
        (_, stored) => stored.unwrap_or_default(),
    };
    // The key is missing only for a retry after its revocation.
    response.key.get_or_insert_with(|| only_id(hash.id()));
    response.warnings = warnings;
    Ok(response)
}

fn issued(key: &SdkKey) -> IssueKeyResponse {
    let mut response = IssueKeyResponse::default();
    response.key = Some(wire::sdk_key(key));
    response.set_kind(kind_to_proto(key.kind));
    response.targets = key.target_names().to_vec();
    response
}

pub(super) async fn issue_key(caller: &Caller, request: IssueKeyRequest) -> Result<IssueKeyResponse, Status> {
    let IssueKeyRequest { base, targets, kind, no_history, history, server, .. } = request;
    let kind = KeyKind::ALL.into_iter().find(|known| i32::from(kind_to_proto(*known)) == kind);
    let kind =
        kind.ok_or_else(|| Status::invalid_argument("kind is unknown: use canary, job, public or none"))?;
    if history && no_history {
        return Err(Status::invalid_argument("set history or no_history, not both"));
    }
    let targets = if targets.is_empty() { None } else { Some(targets::parse(targets)?) };
    create_key(
        caller,
        base.unwrap_or_default(),
        KeyOptions { targets, kind, history, no_history, is_server: server },
    )
    .await
}

#[allow(clippy::unused_async, reason = "all calls of its service are awaited alike")]
pub(super) async fn list_key_kinds(
    caller: &Caller,
    request: ListKeyKindsRequest,
) -> Result<ListKeyKindsResponse, Status> {
    keys(caller, &request.base.unwrap_or_default(), |keys| {
        let marked = keys.iter().filter(|key| key.kind != KeyKind::Service);
        let mut response = ListKeyKindsResponse::default();
        response.kinds =
            marked.map(|key| (key.hash.id().to_string(), kind_to_proto(key.kind).into())).collect();
        response.without_history =
            keys.iter().filter(|key| key.no_history).map(|key| key.hash.id().to_string()).collect();
        response.in_pages =
            keys.iter().filter(|key| key.is_in_page()).map(|key| key.hash.id().to_string()).collect();
        response
    })
}

pub(super) fn list_keys(caller: &Caller, request: &ListKeysRequest) -> Result<ListKeysResponse, Status> {
    keys(caller, request, |keys| ListKeysResponse { keys: keys.iter().copied().map(wire::sdk_key).collect() })
}

pub(super) fn list_key_targets(
    caller: &Caller,
    request: &ListKeysRequest,
) -> Result<ListKeyTargetsResponse, Status> {
    let describe =
        |key: &SdkKey| KeyTargets { key: Some(wire::sdk_key(key)), targets: key.target_names().to_vec() };
    keys(caller, request, |keys| ListKeyTargetsResponse {
        keys: keys.iter().copied().map(describe).collect(),
    })
}

fn keys<M: Message>(
    caller: &Caller,
    request: &ListKeysRequest,
    describe: impl FnOnce(&[&SdkKey]) -> M,
) -> Result<M, Status> {
    let view = caller.view()?;
    let mut keys: Vec<&SdkKey> = if request.project.is_empty() && request.environment.is_empty() {
        view.directory.keys().filter(|key| caller.sees_environment(&key.environment)).collect()
    } else {
        let at = lookup::environment_name(&request.project, &request.environment)?;
        view.directory.find_environment(&at).map_err(|unknown| status::refusal(&unknown))?;
        view.directory.keys_of(&at).collect()
    };
    keys.sort_by(|a, b| (&a.environment, a.created_at_ms).cmp(&(&b.environment, b.created_at_ms)));
    let answer = describe(&keys);
    if answer.encoded_len() > MAX_RESPONSE_BYTES {
        return Err(Status::failed_precondition(format!(
            "{} keys are too many for one answer: name a project and an environment",
            keys.len()
        )));
    }
    Ok(answer)
}

pub(super) async fn revoke_key(
    caller: &Caller,
    request: RevokeKeyRequest,
) -> Result<RevokeKeyResponse, Status> {
    let change = caller.change(&request.request_id)?;
    let id = lookup::id(&request.id)?;
    // Looked up before the revocation. A retry gets only the id.
    let key = sdk_key_by_id(caller, id);
    change.commit(Mutation::RevokeKey { id }).await?;
    Ok(RevokeKeyResponse { key: Some(key) })
}

pub(super) async fn rotate_key(
    caller: &Caller,
    request: RotateKeyRequest,
) -> Result<RotateKeyResponse, Status> {
    let change = caller.change(&request.request_id)?;
    let id = lookup::id(&request.id)?;
    let overlap_ms = overlap(request.overlap_ms)?;
    // Without the barrier, a new leader may not know the old key, and so would not check the new secret against it.
    caller.outcome(change.id).await?;
    let directory = &caller.view()?.directory;
    let replaced = directory.key_by_id(id);
    let (hash, prefix) =
        new_secret(caller, parse_key(&request.secret, replaced.map(|old| old.kind).unwrap_or_default()))?;
    if let Some(old) = replaced {
        must_suit(&request.secret, old)?;
        imports::check_environment(caller, &request.secret, &old.environment).await?;
    }
    // An earlier rotation has cut the old key's life short, and has given its lifetime to a successor.
    let successor = || directory.keys_of(&replaced?.environment).find(|key| key.replaces == Some(id));
    let model = directory.key(&hash).or_else(successor).or(replaced);
    let lifetime_ms = model.and_then(|key| Some(key.expires_at_ms?.saturating_sub(key.created_at_ms)));
    let valid_for_ms = validity_after_rotation(request.valid_for_ms, lifetime_ms)?;
    let old = sdk_key_by_id(caller, id);
    change.commit(Mutation::RotateKey { id, hash, prefix, overlap_ms, valid_for_ms }).await?;
    let key = sdk_key(caller, &hash).unwrap_or_else(|| only_id(hash.id()));
    // Without an overlap, the old key is gone already.
    let old = caller.handle().catalog().view().directory.key_by_id(id).map_or(old, wire::sdk_key);
    Ok(RotateKeyResponse { key: Some(key), old: Some(old) })
}

/// The new secret gets the rights of the old key, so those must not exceed its own.
fn must_suit(secret: &str, old: &SdkKey) -> Result<(), Status> {
    let narrowed = imports::narrowed(secret, &old.environment, KeyOptions::of(old));
    if narrowed.is_ok_and(|narrowed| narrowed.describe(old)) {
        return Ok(());
    }
    Err(Status::invalid_argument(format!(
        "at its vendor this secret reads less than key {} does: import it with `meridian key create {} --import - < FILE`, \
         and revoke the old key when no application uses it",
        old.hash.id(),
        old.environment
    )))
}

fn sdk_key(caller: &Caller, hash: &KeyHash) -> Option<admin::SdkKey> {
    caller.handle().catalog().view().directory.key(hash).map(wire::sdk_key)
}

fn sdk_key_by_id(caller: &Caller, id: KeyId) -> admin::SdkKey {
    let view = caller.handle().catalog().view();
    view.directory.rows_with(id).known_key(id).map_or_else(|| only_id(id), wire::sdk_key)
}

fn kind_to_proto(kind: KeyKind) -> admin_v2::KeyKind {
    match kind {
        KeyKind::Service => admin_v2::KeyKind::Unspecified,
        KeyKind::Canary => admin_v2::KeyKind::Canary,
        KeyKind::Job => admin_v2::KeyKind::Job,
        KeyKind::Public => admin_v2::KeyKind::Public,
    }
}

/// Describes a key that no longer exists.
fn only_id(id: KeyId) -> admin::SdkKey {
    admin::SdkKey { id: id.to_string(), ..Default::default() }
}
