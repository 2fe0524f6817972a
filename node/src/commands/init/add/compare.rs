//! Compares the settings that `init --add` copies with those of the running voters, which may have changed since.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{anyhow, ensure};
use meridian_ctl::Global;
use meridian_proto::admin_v2::VoterSettings;
use meridian_serve::config::shared::{self, SharedSettings};

use super::super::listed;
use super::known::KnownNode;
use super::running;

/// Compares the first of the directory's `nodes`. Returns the ids of the removed members, and warnings.
pub(super) async fn with_cluster(
    directory: &Path,
    nodes: &[KnownNode],
    global: Global,
) -> anyhow::Result<(Vec<u64>, Vec<String>)> {
    let model = &nodes[0];
    let cluster = running::describe(directory, nodes, global).await.map_err(|error| {
        anyhow!(
            "cannot compare {} with the running cluster: {error:#}. Name the cluster with --context, or with --endpoints \
             and a token. If it is down, check the file's backups, address lists and first token yourself, and add \
             --no-compare",
            model.file.display()
        )
    })?;
    let own = shared::of_file(&model.file).map_err(|invalid| anyhow!(listed(&invalid)))?;
    let Differences { in_files, outside_files } = differences(&own, &cluster.voters);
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
    let warnings = outside_files.iter().filter(|key| !key.starts_with("raft.")).map(warning).collect();
    Ok((cluster.retired_nodes, warnings))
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
