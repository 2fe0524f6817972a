//! Compares the settings that `init --add` copies with those of the running voters, which may have changed since.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, anyhow, ensure};
use meridian_ctl::Global;
use meridian_proto::admin_v2::VoterSettings;
use meridian_serve::config::shared::{self, SharedSettings};

use super::super::{OPERATOR_TOKEN_FILE, listed};
use super::Addition;

/// Returns warnings.
pub(super) async fn with_cluster(addition: &Addition<'_>, global: Global) -> anyhow::Result<Vec<String>> {
    let model = addition.model();
    let voters = ask(addition, global).await.map_err(|error| {
        anyhow!(
            "cannot compare {} with the running cluster: {error:#}. Name the cluster with --context, or with --endpoints \
             and a token. If it is down, check the file's backups, address lists and first token yourself, and add \
             --no-compare",
            model.file.display()
        )
    })?;
    let own = shared::of_file(&model.file).map_err(|invalid| anyhow!(listed(&invalid)))?;
    let Differences { in_files, outside_files } = differences(&own, &voters);
    ensure!(
        in_files.is_empty(),
        "the running voters differ from {0} in {1}. Copy these settings from a voter's node.toml into {0}, and repeat the \
         command",
        model.file.display(),
        in_files.join(", ")
    );
    let warning =
        |key| format!("the voters get {key} from a variable or a credential: give the new one the same");
    // The leader compares the timers itself before it gives a vote.
    Ok(outside_files.iter().filter(|key| !key.starts_with("raft.")).map(warning).collect())
}

async fn ask(addition: &Addition<'_>, global: Global) -> anyhow::Result<Vec<VoterSettings>> {
    let client = reach(addition, global)?.client().await?;
    let described = client.describe_cluster_with_settings().await?;
    ensure!(!described.voters.is_empty(), "no voter tells its settings, which needs release 0.7.0");
    let expected = &addition.model().cluster_id;
    ensure!(
        described.cluster_id == expected.as_str(),
        "cluster {} answers, and not {expected}",
        described.cluster_id
    );
    Ok(described.voters)
}

/// Uses the directory's own nodes and token, unless the operator has named a cluster.
fn reach(addition: &Addition<'_>, mut global: Global) -> anyhow::Result<Global> {
    let token_file = addition.directory.with_file_name(OPERATOR_TOKEN_FILE);
    if global.names_cluster() || !token_file.exists() {
        return Ok(global);
    }
    let existing = |path: &Path| path.exists().then(|| path.to_owned());
    let endpoints = addition.endpoints().into_iter().map(|it| it.parse()).collect::<Result<_, _>>();
    global.name_endpoints(endpoints.context("a node in the directory has an invalid address")?);
    let client = addition.cluster.client();
    global.ca = global.ca.or_else(|| existing(&addition.cluster.authority().certificate));
    if global.client_certificate.is_none() && addition.model().requires_client_certificates() {
        (global.client_certificate, global.client_key) =
            (existing(&client.certificate), existing(&client.key));
    }
    if global.token.is_none() {
        global.token_file.get_or_insert(token_file);
    }
    Ok(global)
}

/// The keys whose value no voter has.
#[derive(Default)]
struct Differences {
    in_files: Vec<String>,
    /// The voters' files may well agree, as in Kubernetes, where the chart gives all pods the same variables.
    outside_files: Vec<String>,
}

fn differences(own: &SharedSettings, voters: &[VoterSettings]) -> Differences {
    let keys: BTreeSet<_> = own.keys().chain(voters.iter().flat_map(|voter| voter.settings.keys())).collect();
    let mut found = Differences::default();
    for key in keys {
        let mut theirs = voters.iter().map(|voter| voter.settings.get(key));
        if theirs.clone().any(|it| it.map(|it| it.digest) == own.get(key).map(|it| it.digest)) {
            continue;
        }
        if theirs.any(|it| it.is_some_and(|it| it.is_outside_file)) {
            found.outside_files.push(key.clone());
        } else {
            found.in_files.push(key.clone());
        }
    }
    found
}
