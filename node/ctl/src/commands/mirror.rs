//! `meridian mirror` (ADR 0035). The command only fetches and sends, because the leader has all rules about writes.

mod config;
mod formats;
mod lists;
pub(super) mod next_sync;
mod repeat;
mod source;
pub(super) mod status;
mod sync;

use std::path::PathBuf;

use clap::Subcommand;
use meridian_client::proto::admin::{
    CreateEnvironmentRequest, CreateKeyRequest, ListKeysRequest, UseRolloutPolicyRequest,
};
use meridian_client::proto::admin_v2::amend_request::Amendment;
use meridian_client::proto::admin_v2::{IssueKeyRequest, Origin, ResumeMirror};
use meridian_client::{Client, Error, Secret};
use sha2::{Digest as _, Sha256};

use self::source::{Source, SourceArgs};
use super::environments::{self, Environment, amend};
use super::keys::mistakes;
use super::publish::Accepted;
use crate::error::{CommandError, Kind};
use crate::exit::examples;
use crate::flags::{self, Retry};
use crate::format::DocumentFormat;
use crate::names::{EnvironmentName, Name};
use crate::output::{Exit, Output};
use crate::text::counted;
use crate::view::line;

/// The built-in policy without stages.
const NOW: &str = "now";

#[derive(Clone, Debug, Subcommand)]
pub enum MirrorCommand {
    /// Let an environment follow a source, or change its source's key. Needs an admin
    ///
    /// Creates a missing environment. It does not call the source, and the cluster gets only a hash of the key.
    #[command(after_help = examples!("meridian mirror add shop/live --from statsig --key-file statsig.key --import-key"))]
    Add {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        /// The kind of source
        #[arg(long, value_name = "SOURCE", value_parser = formats::parser())]
        from: DocumentFormat,
        #[command(flatten)]
        source: SourceArgs,
        /// Make the source's key an SDK key too, so that applications change only an address
        #[arg(long)]
        import_key: bool,
        /// Take the source's changes through the stages of this policy. Switching off never waits [default: now]
        #[arg(long, value_name = "POLICY")]
        rollout: Option<Name>,
    },
    /// Copy the source's changes until interrupted. Needs a publisher
    ///
    /// It keeps nothing on disk, and several may run for one environment.
    #[command(after_help = examples!(
        "meridian mirror run shop/live --from statsig --key-file statsig.key",
        "meridian mirror run shop/flags --from flagd --url flags.yaml --once",
        "meridian mirror run --config mirrors.toml"
    ))]
    Run {
        /// The environment
        #[arg(value_name = "PROJECT/ENV", required_unless_present = "config", requires = "from")]
        environment: Option<EnvironmentName>,
        /// The kind of source
        #[arg(long, value_name = "SOURCE", value_parser = formats::parser())]
        from: Option<DocumentFormat>,
        #[command(flatten)]
        source: SourceArgs,
        /// A file with a table [[mirror]] for each environment. Its keys are `environment` and these options, as in key_file
        #[arg(long, value_name = "FILE", conflicts_with_all = ["environment", "from", "SourceArgs"])]
        config: Option<PathBuf>,
        /// Poll the source once. Exits with 4 if the document waits or the mirror is paused, with 5 if the document is
        /// held or older, with 6 if the source refuses the key, and with 7 if it fails
        #[arg(long)]
        once: bool,
    },
    /// Show the result of each mirror's last poll, and anything that is blocking it
    #[command(after_help = examples!("meridian mirror status", "meridian mirror status shop/live --output json"))]
    Status {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: Option<EnvironmentName>,
    },
    /// Stop copying changes from the source, including flags that are turned off there
    #[command(after_help = examples!("meridian mirror pause shop/live --reason 'the vendor serves wrong flags'"))]
    Pause {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        /// The reason, for the audit log and the status
        #[arg(long, value_name = "TEXT", value_parser = flags::reason)]
        reason: String,
        #[command(flatten)]
        retry: Retry,
    },
    /// Resume a paused mirror, or accept a document that was held back or is older than the current one
    #[command(
        after_help = examples!("meridian mirror resume shop/live", "meridian mirror resume shop/live --accept removed"),
        mut_arg("accept", |accept| accept.help("Override these checks until the mirror is current. The status names them"))
    )]
    Resume {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        #[command(flatten)]
        accepted: Accepted,
        #[command(flatten)]
        retry: Retry,
    },
    /// Stop following the source. The document, the ID lists and the keys stay. Needs an admin
    #[command(after_help = examples!("meridian mirror remove shop/live"))]
    Remove {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        #[command(flatten)]
        retry: Retry,
    },
}

pub(crate) async fn run(client: &Client, command: MirrorCommand, output: Output) -> Result<(), Exit> {
    let tell =
        |after: Environment, text: String| output.show(&line(after, |it, _| format!("{} {text}", it.name())));
    match command {
        MirrorCommand::Add { environment, from, source, import_key, rollout } => {
            let key = source.key(from)?;
            let after = add(client, &environment, from, &key, import_key, rollout, output).await?;
            tell(
                after,
                format!("follows {from} while `meridian mirror run {environment} --from {from} …` runs"),
            )
        }
        MirrorCommand::Run { environment, from, source, config, once } => {
            let sources = match (environment.zip(from), config) {
                (Some((environment, from)), _) => vec![(environment, Source::new(from, source)?)],
                (None, config) => config::read(&config.unwrap_or_default())?,
            };
            repeat::run(client, sources, once, output).await
        }
        MirrorCommand::Status { environment } => {
            output.show(&status::list(client, environment.as_ref()).await?)
        }
        MirrorCommand::Pause { environment, reason, retry } => {
            let after = amend(client, &environment, Amendment::PauseMirror(true), reason, &retry).await?;
            tell(after, "takes nothing from its source, not even flags that are turned off there".to_owned())
        }
        MirrorCommand::Resume { environment, accepted, retry } => {
            let mut resume = ResumeMirror::default();
            resume.accept = accepted.accept.iter().map(|accept| accept.as_str().to_owned()).collect();
            let after =
                amend(client, &environment, Amendment::ResumeMirror(resume), String::new(), &retry).await?;
            let pins = counted(after.pin_count, "pin");
            tell(after, format!("follows its source from the next look on, and keeps {pins}"))
        }
        MirrorCommand::Remove { environment, retry } => {
            let after =
                amend(client, &environment, Amendment::RemoveMirror(true), String::new(), &retry).await?;
            tell(after, "has no mirror any more; its document, lists and keys stay".to_owned())
        }
    }
}

/// Each step may be repeated, so the same command completes one that has failed.
async fn add(
    client: &Client,
    at: &EnvironmentName,
    format: DocumentFormat,
    key: &Secret,
    imports_key: bool,
    policy: Option<Name>,
    output: Output,
) -> Result<Environment, CommandError> {
    if imports_key && (key.expose().is_empty() || key.expose().starts_with("client-")) {
        let text = "--import-key needs the key of a server, because an SDK key reads all rules";
        return Err(CommandError::new(Kind::Usage, text).hint("name its file with --key-file"));
    }
    let (project, environment) = at.parts();
    let is_mirrored = match environments::list(client, Some(at)).await {
        Ok(listed) => listed.environments.iter().any(|it| it.source() == Origin::Mirror),
        Err(Error::NotFound { .. }) => {
            let (project, environment) = at.parts();
            let request = CreateEnvironmentRequest { project, environment, request_id: String::new() };
            client
                .create_environment(request)
                .await
                .map_err(|error| CommandError::from(error).hint_if_missing(at))?;
            false
        }
        Err(error) => return Err(error.into()),
    };
    if imports_key {
        import(client, at, key, output).await?;
    }
    // A new key must not take the stages away.
    if let Some(policy) = policy.map(|name| name.to_string()).or((!is_mirrored).then(|| NOW.to_owned())) {
        client
            .use_rollout_policy(UseRolloutPolicyRequest {
                project,
                environment,
                policy,
                request_id: String::new(),
            })
            .await?;
    }
    let amendment = Amendment::AddMirror(source::identity(format, key));
    amend(client, at, amendment, String::new(), &Retry { request_id: None }).await
}

async fn import(
    client: &Client,
    at: &EnvironmentName,
    key: &Secret,
    output: Output,
) -> Result<(), CommandError> {
    let (project, environment) = at.parts();
    let keys = match client
        .keys(ListKeysRequest { project: project.clone(), environment: environment.clone() })
        .await
    {
        // A follower may not have the environment that this command has just created.
        Err(Error::NotFound { .. }) => Vec::new(),
        listed => listed?,
    };
    // The id of a key is the beginning of its hash.
    let hash = hex::encode(Sha256::digest(key.expose()));
    if !keys.iter().any(|known| hash.starts_with(&known.id)) {
        let secret = key.expose().to_owned();
        let label = "the source's key".to_owned();
        let mut request = IssueKeyRequest::default();
        request.base =
            Some(CreateKeyRequest { project, environment, secret, label, ..CreateKeyRequest::default() });
        // Only a backend token can read the source.
        request.server = true;
        let created = client.issue_key_with(request).await.map_err(|error| {
            let hint = format!("leave out --import-key, and import it with `meridian key create {at} --server --import - < FILE`");
            let is_invalid = matches!(error, Error::Invalid { .. });
            let error = CommandError::from(error).about("cannot import the key");
            if is_invalid { error.hint(hint) } else { error }
        })?;
        created.key.iter().for_each(|created| mistakes::warn(key, created, output));
    }
    Ok(())
}
