//! Keys, operators, limits.
//!
//! Secrets are made on this side, so that a repeated request cannot lose one: the cluster is told it, and keeps a hash.

use std::time::Duration;

use meridian_client::proto::admin::{
    self, CreateKeyRequest, CreateOperatorRequest, ListKeysRequest, Quota, RevokeKeyRequest,
    RevokeOperatorRequest, RotateKeyRequest, RotateOperatorRequest, SetLimitRequest, set_limit_request,
};
use meridian_client::{Client, Error, Secret};
use uuid::Uuid;

use super::{End, text_of};
use crate::args::{Import, KeyCommand, LimitCommand, OperatorCommand, Target, Validity, ms};
use crate::error::Problem;
use crate::input;
use crate::names::{EnvironmentName, Name};
use crate::output::Output;
use crate::secret::{Kind, generate};
use crate::view::{
    CreatedKey, CreatedOperator, Keys, Limits, Operators, OwnLimit, RevokedKey, RevokedOperator, RotatedKey,
    RotatedOperator, clean,
};

pub(crate) async fn key(client: &Client, command: KeyCommand, output: Output) -> Result<(), End> {
    match command {
        KeyCommand::Create { environment, label, validity, import } => {
            create_key(client, environment, label, validity, import, output).await?;
        }
        KeyCommand::List { environment } => {
            let message = environment.map(|environment| ListKeysRequest {
                project: environment.project.to_string(),
                environment: environment.environment.to_string(),
            });
            output.show(&Keys::from(client.keys(message.unwrap_or_default()).await?))?;
        }
        KeyCommand::Revoke { id, repeat } => {
            let message = RevokeKeyRequest { id: id.to_string(), request_id: text_of(repeat.request_id) };
            output.show(&RevokedKey::from(client.revoke_key(message).await?))?;
        }
        KeyCommand::Rotate { id, overlap, validity, import } => {
            rotate_key(client, id, overlap, validity, import, output).await?;
        }
    }
    Ok(())
}

/// The secret of a key to be, and whether it was made here.
struct Given {
    secret: Secret,
    is_new: bool,
    request_id: Option<Uuid>,
}

impl Given {
    fn by(import: Import) -> Result<Self, Problem> {
        let Import { import, request_id } = import;
        let (secret, is_new) = match import {
            Some(given) => (input::secret(&given)?, false),
            None => (made(Kind::SdkKey)?, true),
        };
        Ok(Self { secret, is_new, request_id })
    }

    /// The problem with a change that was to register it.
    fn lost(&self, error: Error, way_out: impl FnOnce() -> String) -> Problem {
        lost(error, self.is_new, way_out)
    }

    fn shown(self) -> Option<Secret> {
        self.is_new.then_some(self.secret)
    }
}

fn made(kind: Kind) -> Result<Secret, Problem> {
    generate(kind).map_err(|error| Problem::local(format!("cannot make a secret: {error}")))
}

/// A secret made here is not told when it is unknown whether the cluster took it: `way_out` says what to do then.
fn lost(error: Error, is_new: bool, way_out: impl FnOnce() -> String) -> Problem {
    match error {
        Error::Unknown { .. } if is_new => Problem::from(error).hint(way_out()),
        error => error.into(),
    }
}

async fn create_key(
    client: &Client,
    environment: EnvironmentName,
    label: String,
    validity: Validity,
    import: Import,
    output: Output,
) -> Result<(), End> {
    let given = Given::by(import)?;
    let message = CreateKeyRequest {
        project: environment.project.to_string(),
        environment: environment.environment.to_string(),
        secret: given.secret.expose().to_owned(),
        label,
        request_id: text_of(given.request_id),
        valid_for_ms: validity.valid_for_ms(),
    };
    let key = client.create_key(message).await.map_err(|error| {
        given.lost(error, || {
            format!(
                "the key may have been made, and its secret is lost: find it with `meridian key list {environment}`, \
                 revoke it and create another"
            )
        })
    })?;
    if given.is_new {
        output.note(&format!("key {} of {environment}: its secret is shown this once", clean(&key.id)));
    }
    output.show(&CreatedKey::new(key, given.shown()))?;
    Ok(())
}

async fn rotate_key(
    client: &Client,
    id: Name,
    overlap: Duration,
    validity: Validity,
    import: Import,
    output: Output,
) -> Result<(), End> {
    let given = Given::by(import)?;
    let message = RotateKeyRequest {
        id: id.to_string(),
        secret: given.secret.expose().to_owned(),
        overlap_ms: ms(overlap),
        valid_for_ms: validity.valid_for_ms(),
        request_id: text_of(given.request_id),
    };
    let (key, old) = client.rotate_key(message).await.map_err(|error| {
        given.lost(error, || {
            format!(
                "it may have been rotated, and the new secret is lost: `meridian key list` shows whether there is a new \
                 key; if so, revoke that one and rotate again. If {id} is about to end then, create another key"
            )
        })
    })?;
    if given.is_new {
        let (new, old) = (clean(&key.id), clean(&old.id));
        output.note(&format!("key {new} comes in place of {old}: its secret is shown this once"));
    }
    output.show(&RotatedKey::new(key, old, given.shown()))?;
    Ok(())
}

pub(crate) async fn operator(client: &Client, command: OperatorCommand, output: Output) -> Result<(), End> {
    match command {
        OperatorCommand::Create { name, role, projects, validity } => {
            let token = made(Kind::OperatorToken)?;
            let message = CreateOperatorRequest {
                name,
                role: admin::Role::from(role).into(),
                projects: projects.iter().map(Name::to_string).collect(),
                token: token.expose().to_owned(),
                valid_for_ms: validity.valid_for_ms(),
                request_id: String::new(),
            };
            let operator = client.create_operator(message).await.map_err(|error| {
                lost(error, true, || {
                    "the operator may have been made, and the token is lost: find it with `meridian operator list`, \
                     revoke it and create another"
                        .to_owned()
                })
            })?;
            let (name, id) = (clean(&operator.name), clean(&operator.id));
            output.note(&format!("operator {name} with token {id}: it is shown this once"));
            output.show(&CreatedOperator::new(operator, token))?;
        }
        OperatorCommand::List => output.show(&Operators::from(client.operators().await?))?,
        OperatorCommand::Revoke { id, repeat } => {
            let message =
                RevokeOperatorRequest { id: id.to_string(), request_id: text_of(repeat.request_id) };
            output.show(&RevokedOperator::from(client.revoke_operator(message).await?))?;
        }
        OperatorCommand::Rotate { id, overlap, validity } => {
            let token = made(Kind::OperatorToken)?;
            let message = RotateOperatorRequest {
                id: id.map(|id| id.to_string()).unwrap_or_default(),
                token: token.expose().to_owned(),
                overlap_ms: ms(overlap),
                valid_for_ms: validity.valid_for_ms(),
                request_id: String::new(),
            };
            let (operator, old) = client.rotate_operator(message).await.map_err(|error| {
                lost(error, true, || {
                    "it may have been rotated, and the new token is lost: `meridian operator list` shows whether there is \
                     a new one; if so, revoke that one, and rotate again before the old one ends"
                        .to_owned()
                })
            })?;
            let (new, old_id) = (clean(&operator.id), clean(&old.id));
            output.note(&format!("token {new} comes in place of {old_id}: it is shown this once"));
            output.show(&RotatedOperator::new(operator, old, token))?;
        }
    }
    Ok(())
}

pub(crate) async fn limit(client: &Client, command: LimitCommand, output: Output) -> Result<(), End> {
    let (target, quota, repeat) = match command {
        LimitCommand::Show { project } => {
            let limits = client.list_limits().await?;
            output.show(&Limits::of(limits, project.as_ref().map(Name::as_str)))?;
            return Ok(());
        }
        LimitCommand::Set { target, rate, burst, repeat } => {
            (target, Some(Quota { requests_per_second: rate, burst }), repeat)
        }
        LimitCommand::Clear { target, repeat } => (target, None, repeat),
    };
    let message = SetLimitRequest { target: Some(of(target)), quota, request_id: text_of(repeat.request_id) };
    output.show(&OwnLimit::from(client.set_limit(message).await?))?;
    Ok(())
}

/// Parsed to be one of the two.
fn of(target: Target) -> set_limit_request::Target {
    let Target { project, key } = target;
    match key {
        Some(key) => set_limit_request::Target::Key(key.to_string()),
        None => set_limit_request::Target::Project(project.map(|name| name.to_string()).unwrap_or_default()),
    }
}
