//! Adds to a node's status what only the command can see: that its endpoints have different histories.

use meridian_client::proto::admin::diagnosis::Severity;
use meridian_client::proto::admin::{ClusterStatusResponse, Diagnosis};
use meridian_client::{Client, Error, History};

/// The status of the latest history.
pub(crate) async fn cluster_status(client: &Client) -> Result<ClusterStatusResponse, Error> {
    // Side by side, because both wait for a lost node.
    let (status, histories) = tokio::join!(client.cluster_status(), client.compare_histories());
    let [_, _, ..] = histories[..] else { return status };
    let mut status = client.cluster_status().await?;
    let seen = format!(
        "two histories: {} has the recovered one, which is shown here, and {} an earlier one",
        endpoints(&histories[..1]),
        endpoints(&histories[1..])
    );
    status.problems.insert(0, seen.clone());
    let diagnosis = Diagnosis {
        subject: "state".to_owned(),
        severity: Severity::NeedsHuman.into(),
        seen,
        advice: "unless the recovery was a mistake, stop the nodes of the earlier history. Keep their disks"
            .to_owned(),
        runbook: "alerts/MeridianTwoHistories.md".to_owned(),
        nodes: Vec::new(),
    };
    status.diagnoses.insert(0, diagnosis);
    Ok(status)
}

fn endpoints(histories: &[History]) -> String {
    let mut all: Vec<_> =
        histories.iter().flat_map(|history| &history.endpoints).map(ToString::to_string).collect();
    all.sort();
    all.join(", ")
}
