//! SDK keys. The client generates a secret, and the node keeps only its hash and prefix.

use meridian_model::credential::parse_key;
use meridian_model::{KeyHash, KeyId, KeyKind, Mutation, Outcome, Refusal, SdkKey, Targets};
use meridian_proto::admin::{
    self, CreateBoundKeyRequest, CreateKeyRequest, CreateKeyResponse, KeyTargets, ListKeyTargetsResponse,
    ListKeysRequest, ListKeysResponse, RevokeKeyRequest, RevokeKeyResponse, RotateKeyRequest,
    RotateKeyResponse,
};
use meridian_proto::admin_v2::{
    self, IssueKeyRequest, IssueKeyResponse, ListKeyKindsRequest, ListKeyKindsResponse,
};
use meridian_serve::grpc::{MAX_RESPONSE_BYTES, lookup};
use prost::Message;
use tonic::Status;

use super::caller::Caller;
use super::change::{overlap, text, validity};
use super::operators::new_secret;
use super::targets::create_bound_key;
use crate::{status, wire};

/// What only admin v2 can say of a new key.
#[derive(Clone, Copy, Default)]
pub(super) struct KeyOptions {
    kind: KeyKind,
    no_history: bool,
}

pub(super) async fn create_key(
    caller: &Caller,
    request: CreateKeyRequest,
    targets: Option<Targets>,
    KeyOptions { kind, no_history }: KeyOptions,
) -> Result<CreateKeyResponse, Status> {
    let change = caller.change(&request.request_id)?;
    let environment = lookup::environment_name(&request.project, &request.environment)?;
    let label = text("label", request.label)?;
    let valid_for_ms = validity(request.valid_for_ms)?;
    let (hash, prefix) = new_secret(caller, parse_key(&request.secret, kind))?;
    let is_identical = |key: &SdkKey| {
        (&key.environment, &key.label, &key.targets) == (&environment, &label, &targets)
            && (key.kind, key.no_history) == (kind, no_history)
            && key.expires_at_ms == valid_for_ms.map(|time| key.created_at_ms.saturating_add(time))
    };
    let creation = Mutation::CreateKey {
        environment: environment.clone(),
        hash,
        prefix,
        label: label.clone(),
        valid_for_ms,
        targets: targets.clone(),
        kind,
        no_history,
    };
    if let Outcome::Refused(refusal) = &change.decide(creation).await?.outcome {
        // Provisioning tools repeat an import, which succeeds if it asks for exactly the key that exists.
        let view = caller.handle().catalog().view();
        if !(matches!(refusal, Refusal::Exists(_)) && view.directory.key(&hash).is_some_and(is_identical)) {
            return Err(status::refusal(refusal));
        }
    }
    // The key is missing only for a retry after its revocation.
    let key = sdk_key(caller, &hash).unwrap_or_else(|| only_id(hash.id()));
    Ok(CreateKeyResponse { key: Some(key) })
}

pub(super) async fn issue_key(caller: &Caller, request: IssueKeyRequest) -> Result<IssueKeyResponse, Status> {
    let IssueKeyRequest { base, targets, kind, no_history, .. } = request;
    let kind = KeyKind::ALL.into_iter().find(|known| i32::from(kind_to_proto(*known)) == kind);
    let kind =
        kind.ok_or_else(|| Status::invalid_argument("kind is unknown: use canary, job, public or none"))?;
    let options = KeyOptions { kind, no_history };
    let mut response = IssueKeyResponse::default();
    if targets.is_empty() {
        response.key = create_key(caller, base.unwrap_or_default(), None, options).await?.key;
    } else {
        let created = create_bound_key(caller, CreateBoundKeyRequest { key: base, targets }, options).await?;
        response.key = created.key;
        response.warnings = created.warnings;
    }
    Ok(response)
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
    let (overlap_ms, valid_for_ms) = (overlap(request.overlap_ms)?, validity(request.valid_for_ms)?);
    let kind = caller.handle().catalog().view().directory.key_by_id(id).map(|old| old.kind);
    let (hash, prefix) = new_secret(caller, parse_key(&request.secret, kind.unwrap_or_default()))?;
    let old = sdk_key_by_id(caller, id);
    change.commit(Mutation::RotateKey { id, hash, prefix, overlap_ms, valid_for_ms }).await?;
    let key = sdk_key(caller, &hash).unwrap_or_else(|| only_id(hash.id()));
    // Without an overlap, the old key is gone already.
    let old = caller.handle().catalog().view().directory.key_by_id(id).map_or(old, wire::sdk_key);
    Ok(RotateKeyResponse { key: Some(key), old: Some(old) })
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
