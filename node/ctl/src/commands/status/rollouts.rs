//! The running rollouts in `meridian status`.

use std::io::{self, Write};

use meridian_api::rollouts::DescribedRollout;
use meridian_api::views::Rollout;
use meridian_client::Client;
use meridian_client::proto::admin::ListRolloutsRequest;
use meridian_client::proto::admin::rollout::State;
use tokio::time::timeout;

use crate::commands::environments::{glance_time, write_first};
use crate::commands::rollout::status::headline;

/// Those that need an operator come first. `None` if no node answers in time.
pub(super) async fn running(client: &Client) -> Option<Vec<Rollout>> {
    let asked = client.describe_rollouts(ListRolloutsRequest { running: true, ..Default::default() });
    // The node waits for the leader, and then for a silent member.
    let described = timeout(2 * glance_time(client), asked).await.ok()?.ok()?;
    let mut rollouts: Vec<_> = DescribedRollout::all(&described).map(Rollout::from).collect();
    rollouts.sort_by_key(|rollout| (rollout.hold.is_empty(), rollout.state != State::Paused));
    Some(rollouts)
}

pub(super) fn write(rollouts: Option<&[Rollout]>, to: &mut dyn Write) -> io::Result<()> {
    let Some(rollouts) = rollouts else {
        return writeln!(
            to,
            "ROLLOUT: unknown, because no node answered in time; see `meridian rollout status`"
        );
    };
    let line = |rollout: &Rollout| match rollout.state {
        State::Paused => format!("PAUSED: {}", headline(rollout)),
        _ if rollout.hold.is_empty() => format!("ROLLOUT: {}", headline(rollout)),
        _ => format!("HELD: {}; {}", headline(rollout), rollout.hold),
    };
    write_first(rollouts.iter().map(line).collect(), "rollout status", to)
}
