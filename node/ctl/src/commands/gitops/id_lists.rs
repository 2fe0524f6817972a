//! Compares the ID lists of a directory with the cluster. Lists without a file are left alone.

use meridian_client::proto::admin::ListIdListsRequest;
use meridian_client::{Client, Error};

use super::directory::ListFile;
use super::report::PlannedRelease;
use crate::commands::id_lists::difference::{Difference, ListName};
use crate::error::{CommandError, Kind};
use crate::id_file;

/// Returns the lists that differ from their files, and the number that match.
pub(super) async fn compare(
    client: &Client,
    files: &[ListFile],
) -> Result<(Vec<Difference>, usize), CommandError> {
    let mut differences = Vec::new();
    for ListFile { list, path } in files {
        let path = path.to_string_lossy();
        let wanted = id_file::read(&path)?;
        if checksum(client, list).await.map_err(|error| error.about(&path))? != Some(wanted.checksum()) {
            let difference = Difference::of(client, list.clone(), &wanted).await;
            differences.push(difference.map_err(|error| error.about(&path))?);
        }
    }
    let unchanged = files.len() - differences.len();
    Ok((differences, unchanged))
}

/// Drops the warnings about missing lists that the same plan creates.
pub(super) fn without_settled_warnings(
    mut release: PlannedRelease,
    planned: &[Difference],
) -> PlannedRelease {
    for ListName { project, environment, name } in planned.iter().map(|it| &it.summary.list) {
        if (project, environment) == (&release.project, &release.environment) {
            let missing = format!("list {name:?} does not exist");
            release.warnings.retain(|warning| !warning.contains(&missing));
        }
    }
    release
}

/// Drops the changes that an earlier run has applied. Checks the others before the first is made, because the
/// cluster would refuse only midway.
pub(super) async fn pending(
    client: &Client,
    planned: Vec<Difference>,
    accept_removal: bool,
) -> Result<Vec<Difference>, CommandError> {
    let mut pending = Vec::new();
    for difference in planned {
        let summary = &difference.summary;
        let now = checksum(client, &summary.list).await?;
        if now.is_some_and(|now| now.to_string() == difference.checksum) {
            continue;
        }
        if now.unwrap_or(0).to_string() != difference.expect_checksum {
            let message = format!("nothing was changed, because {} has changed since the plan", summary.list);
            return Err(CommandError::new(Kind::VersionConflict, message)
                .hint("look at it with `meridian drift`, then plan again"));
        }
        if summary.removes_most() && !accept_removal {
            let message = format!("nothing was changed, because most of a list would be removed: {summary}");
            return Err(CommandError::new(Kind::DocumentRefused, message)
                .reason("mass-removal")
                .hint("`--accept removed` accepts it"));
        }
        pending.push(difference);
    }
    Ok(pending)
}

/// `None` if the list or its environment does not exist.
async fn checksum(client: &Client, list: &ListName) -> Result<Option<u64>, CommandError> {
    let ListName { project, environment, name } = list.clone();
    match client.id_lists(ListIdListsRequest { project, environment }).await {
        Err(Error::NotFound { .. }) => Ok(None),
        lists => Ok(lists?.iter().find(|list| list.name == name).map(|list| list.checksum)),
    }
}
