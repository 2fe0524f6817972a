//! The flag and the texts that `restore` and `recover` share: the versions after a lost history, and the way back to
//! several voters.

use clap::Args;
use meridian_replication::offline::recovery::Continuation;

/// The year 2286 as a Unix time in milliseconds. A larger number is a typing error that cannot be undone.
const MAX_VERSION: u64 = 9_999_999_999_999;

pub(super) const UNLESS_REHEARSAL: &str = "  In a rehearsal, these steps would harm the live cluster: follow `meridian help backup-and-damage` instead.";

/// The steps after the start of the only voter and of the other nodes.
pub(super) const LAST_STEPS: &str = "  \
  3. Let in each node that logs \"waiting to be let in\": meridian member add HOST:PORT
  4. If `meridian member list` still shows one voter, give two learners a vote: meridian member promote NODE NODE
  5. Repeat the lost kill switches, which unlocks the environments: meridian reconcile
  6. Check the result: meridian status --wait healthy --check";

#[derive(Debug, Args)]
pub(super) struct Floor {
    /// Continue versions and their timestamps at this number or above [default: the Unix time in milliseconds]
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    #[arg(value_parser = clap::value_parser!(u64).range(..=MAX_VERSION))]
    pub(super) min_version: u64,
}

pub(super) fn text(Continuation { next_version, revision, clock_is_behind }: Continuation) -> String {
    let mut text = format!(
        "versions continue at {next_version} and revisions at {revision}, above all lost ones. a client that holds a \
         lost version keeps it, with its kill switches, so each environment refuses new versions until it is reconciled. \
         do not restart edges and agents before that\n\
         newer keys and tokens are lost too, so their clients get no stop: bring each key back with \
         `meridian key create PROJECT/ENV --import -`, and give each such edge a new token"
    );
    if clock_is_behind {
        text += &format!(
            "\nwarning: the clock of this machine is behind the data, so these numbers are a guess. check the clock, and \
             give a later restore a --min-version well above {next_version}"
        );
    }
    text
}
