//! `meridian login` and `meridian logout`: a short-lived token from an issuer, kept in a context.

use std::path::PathBuf;

use clap::Args;
use meridian_client::proto::SIGN_IN_PREFIX;
use meridian_client::proto::admin_v2::SignOutRequest;
use meridian_client::{Client, Error, Options, Secret};
use serde::Serialize;

use super::operators::Operator;
use crate::connection::absolute;
use crate::context::{Context, ContextName, Contexts};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{Exit, Output};
use crate::pipeline::{self, Pipeline, SignedIn};
use crate::token;
use crate::view::line;

mod browser;
mod device;
mod person;

#[derive(Clone, Debug, Args)]
pub struct Login {
    /// The context that gets the token. It is created if needed [default: the current context]
    name: Option<ContextName>,
    /// The issuer, if the cluster has several for people
    #[arg(long, value_name = "NAME", conflicts_with = "jwt")]
    issuer: Option<String>,
    /// Sign in through a browser on this machine instead of with a code. The issuer sends it back to
    /// `http://localhost:7409/signed-in`, or to this port. 0 takes a free one
    #[arg(long, value_name = "PORT", num_args = 0..=1, require_equals = true, default_missing_value = "7409", conflicts_with = "jwt")]
    browser: Option<u16>,
    /// Use only this rule [default: all matching rules]
    #[arg(long, value_name = "NAME")]
    rule: Option<String>,
    /// Sign in as a pipeline, with the identity token in MERIDIAN_JWT. Commands sign in again when their token has ended
    #[arg(long)]
    jwt: bool,
    /// Read the identity token from this file instead
    #[arg(long, value_name = "FILE", requires = "jwt", conflicts_with = "audience")]
    jwt_file: Option<PathBuf>,
    /// Ask GitHub Actions for an identity token with this audience instead
    #[arg(long, requires = "jwt")]
    audience: Option<String>,
    /// Print the token on stdout, and write no context
    #[arg(long, conflicts_with = "name")]
    print_token: bool,
}

#[derive(Serialize)]
struct Session {
    #[serde(flatten)]
    operator: Operator,
    issuer: String,
    rules: Vec<String>,
    context: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<String>,
}

/// The context that gets the token.
struct Target {
    contexts: Contexts,
    name: ContextName,
    context: Context,
    /// The token of an earlier sign-in at the same endpoints.
    replaced: Option<Secret>,
}

pub(crate) async fn login(mut global: Global, args: Login, output: Output) -> Result<(), Exit> {
    let is_endpoints_only = global.names_endpoints() && global.context_name()?.is_none();
    let has_other_token = global.given_token().is_ok_and(|token| token.is_some());
    // Precedes the sign-in, so that a person does not confirm in vain.
    let target = (!args.print_token).then(|| Target::find(&mut global, args.name.clone())).transpose()?;
    let options = Options { token: None, ..global.prepare()?.options };
    let jwt_file = absolute(&args.jwt_file)?;
    let pipeline =
        args.jwt.then(|| Pipeline { jwt_file, audience: args.audience.clone(), rule: args.rule.clone() });
    let signed_in = match &pipeline {
        Some(pipeline) => pipeline.sign_in(options.clone()).await,
        None => {
            let issuers = Client::new(options.clone())?.sign_ins().await?.issuers;
            let request = person::authorize(issuers, &args, output).await?;
            pipeline::exchange(options.clone(), request, args.rule.as_deref()).await
        }
    };
    let SignedIn { token, response } = signed_in.map_err(without_hint_at_tokens)?;
    response.warnings.iter().for_each(|warning| output.warn(warning));
    let mut session = Session {
        operator: response.operator.unwrap_or_default().into(),
        issuer: response.issuer,
        rules: response.rules,
        context: None,
        token: None,
    };
    let Some(Target { contexts, name, context, replaced }) = target else {
        session.token = Some(token.expose().to_owned());
        return output.show(&line(session, |session, _| session.token.clone().unwrap_or_default()));
    };

    contexts.store(&name, Context { pipeline, ..context }, Some(&token))?;
    if replaced.is_some() {
        // `logout` could no longer end that token. It may have ended by itself.
        let _ =
            Client::new(Options { token: replaced, ..options })?.sign_out(SignOutRequest::default()).await;
    }
    let selected = contexts.selected()?;
    if selected.is_none() {
        contexts.select(Some(&name))?;
    }
    session.context = Some(name.to_string());
    output.show(&line(session, |it, now_ms| format!("signed in as {}", it.operator.describe(now_ms))))?;
    if has_other_token {
        output.warn("MERIDIAN_TOKEN wins over the token of a context: unset it");
    }
    output.note(&match selected {
        _ if is_endpoints_only => {
            format!("context {name} has the token: with named endpoints, add `--context {name}`")
        }
        Some(other) if other != name => {
            format!("context {name} has the token: select it with `meridian context use {name}`")
        }
        _ => format!("context {name} has the token, and is selected"),
    });
    Ok(())
}

/// The usual hints name `--token`, which a sign-in does not use.
fn without_hint_at_tokens(error: Error) -> CommandError {
    match error {
        Error::Unauthenticated { .. } | Error::PermissionDenied { .. } => CommandError::from(error).hint(""),
        error => CommandError::hint_if_unknown(error, "sign in again"),
    }
}

impl Target {
    /// Also lets `global` name the context whose connection the sign-in uses.
    fn find(global: &mut Global, name: Option<ContextName>) -> Result<Self, CommandError> {
        let contexts = Contexts::of_user()?;
        let current = global.context_name()?;
        let name = name.or(current.clone()).ok_or_else(|| {
            CommandError::new(Kind::Usage, "the token needs a context")
                .hint("name one, as in `meridian login prod --endpoints https://HOST:PORT`")
        })?;
        let exists = |name: &ContextName| contexts.file(name).exists();
        let old = exists(&name).then(|| contexts.load(&name)).transpose()?;
        if old.as_ref().is_some_and(has_lasting_token) {
            let message =
                format!("context {name} has a token that is not from a sign-in, and this would replace it");
            let hint = format!("name another context, as in `meridian login me --context {name}`");
            return Err(CommandError::new(Kind::Usage, message).hint(hint));
        }
        let is_named = global.context.as_ref().is_some_and(|it| !it.is_empty());
        let source = if old.is_some() && !is_named { Some(name.clone()) } else { current.filter(exists) };
        global.context = source.as_ref().map(ContextName::to_string);
        let base = source.map(|source| contexts.load(&source)).transpose()?;
        let context = global.to_context_over(base.unwrap_or_default())?;
        context.check().map_err(|why| CommandError::new(Kind::Usage, why))?;
        let token_file = old.filter(|old| old.endpoints == context.endpoints).and_then(|old| old.token_file);
        let replaced = token_file.and_then(|path| token::read_file(&path).ok());
        Ok(Self { contexts, name, context, replaced })
    }
}

fn has_lasting_token(context: &Context) -> bool {
    let stored = context.token_file.as_deref().and_then(|path| token::read_file(path).ok());
    context.token_command.is_some() || stored.is_some_and(|token| !token.expose().starts_with(SIGN_IN_PREFIX))
}

#[derive(Serialize)]
struct SignedOut {
    /// The context that has lost its token.
    context: Option<String>,
}

pub(crate) async fn logout(global: &Global, output: Output) -> Result<(), Exit> {
    let connection = global.connect().await?;
    let is_of_context = global.given_token()?.is_none();
    if connection.options.token.is_none() {
        return Err(CommandError::local("there is no token to end")
            .hint("`meridian context list` shows the contexts")
            .into());
    }
    // This client does not sign in again.
    match Client::new(connection.options.clone())?.sign_out(SignOutRequest::default()).await {
        Ok(_) => {}
        // The token has ended already.
        Err(Error::PermissionDenied { .. })
            if connection.options.token.is_some_and(|token| token.expose().starts_with(SIGN_IN_PREFIX)) => {}
        Err(error) => return Err(CommandError::hint_if_unknown(error, "repeat the command").into()),
    }
    let selected = global.context_name()?;
    let name = if is_of_context { selected } else { None };
    if let Some(name) = &name {
        let contexts = Contexts::of_user()?;
        contexts.store(name, Context { token_file: None, pipeline: None, ..contexts.load(name)? }, None)?;
    }
    output
        .show(&line(SignedOut { context: name.map(|name| name.to_string()) }, |_, _| "signed out".to_owned()))
}
