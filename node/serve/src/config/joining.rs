//! Membership settings: the node's role, its advertised addresses, and how it joins a cluster.

use std::collections::BTreeMap;
use std::fs::File;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use meridian_model::Name;
use meridian_proto::text;

use super::parse::{TokenHash, parse_token};
use super::reader::{Reader, Table};
use super::{Address, Founder, Listen, Secret};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// A joining node starts as a learner and is promoted later.
    #[default]
    Voter,
    Learner,
}

/// The addresses at which clients and peers reach this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advertise {
    pub grpc: Address,
    pub peer: Address,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Join {
    /// Peer addresses of existing members.
    pub seeds: Vec<Address>,
    /// Without a token, the node waits until an operator adds it.
    pub token: Option<Secret>,
    /// Hashes of the tokens that this node accepts from joining nodes.
    pub token_sha256: Vec<[u8; 32]>,
    /// The leader removes this learner after so much silence.
    pub forget_after_ms: Option<u64>,
}

/// From the duration of a reboot to 30 days.
const FORGET_AFTER_MS: RangeInclusive<u64> = 60_000..=2_592_000_000;

impl Join {
    pub(super) fn read(root: &mut Table<'_>, directory: &Path) -> Self {
        let mut table = root.table("join");
        let seeds = table.or("seeds", Vec::new());
        let token = read_token(&mut table, directory);
        let hashes = table.or("token_sha256", Vec::<TokenHash>::new());
        let forget_after_ms = table.find("forget_after_ms");
        let looked_at = forget_after_ms.unwrap_or(*FORGET_AFTER_MS.start());
        table.within("forget_after_ms", looked_at, FORGET_AFTER_MS, "milliseconds");
        Self { seeds, token, token_sha256: hashes.into_iter().map(|hash| hash.0).collect(), forget_after_ms }
    }
}

/// Reads the table's `token`, or the file that its `token_file` names.
pub(super) fn read_token(table: &mut Table<'_>, directory: &Path) -> Option<Secret> {
    read_token_and_file(table, directory).map(|(token, _)| token)
}

/// Like [`read_token`], with the path of the file.
pub(super) fn read_token_and_file(
    table: &mut Table<'_>,
    directory: &Path,
) -> Option<(Secret, Option<PathBuf>)> {
    let (token, file) = (table.find::<Secret>("token"), table.find::<PathBuf>("token_file"));
    let Some(path) = file else { return Some((token?, None)) };
    // The working directory comes first, because released configurations rely on it.
    let path = if path.exists() { path } else { directory.join(path) };
    let problem = match (token_in(&path), token) {
        (Ok(read), token) if token.as_ref().is_none_or(|token| token.expose() == read.expose()) => {
            return Some((read, Some(path)));
        }
        (Err(problem), None) => problem,
        _ => format!("is set beside {}: keep one of them", table.path_of("token")),
    };
    table.refuse("token_file", problem);
    None
}

pub fn token_in(path: &Path) -> Result<Secret, String> {
    /// Bounds the read in case the path names a device or a log.
    const MAX_FILE_BYTES: u64 = 4 << 10;
    let read = File::open(path).and_then(|file| text::read(file, MAX_FILE_BYTES));
    parse_token(read.map_err(|error| format!("cannot be read: {error}"))?.trim())
}

pub(super) struct Identity<'a> {
    pub(super) node_id: u64,
    pub(super) region: &'a Name,
    pub(super) zone: &'a Name,
    pub(super) role: Role,
}

/// Checks that the node has seeds, or matches its entry among the founders.
pub(super) fn check(reader: &mut Reader, own: &Identity<'_>, founders: &BTreeMap<u64, Founder>, join: &Join) {
    let Identity { node_id, region, zone, role } = *own;
    let Some(listed) = founders.get(&node_id) else {
        match (join.seeds.is_empty(), founders.is_empty()) {
            (false, _) => {}
            (true, true) => reader.refuse(
                "founders",
                "is missing: list the first voters of a new cluster, or name members of an existing one in join.seeds",
            ),
            (true, false) => reader.refuse(
                "node_id",
                "is not listed in founders: the list is the same on every node, and has an entry for each of \
                 them; a node that joins later names members in join.seeds",
            ),
        }
        return;
    };
    for (key, here, listed) in [("region", region, &listed.region), ("zone", zone, &listed.zone)] {
        if here != listed {
            reader.refuse(
                key,
                format!("differs from the founders entry of node {node_id} ({listed:?}): make them agree"),
            );
        }
    }
    if role == Role::Learner {
        reader.refuse(
            "role",
            "cannot be learner here: the nodes in founders are the first voters; take this node out of the list \
             and set join.seeds",
        );
    }
}

/// Takes each address from `advertise`, else from the node's founder entry, else from `listen`.
pub(super) fn advertise(
    reader: &mut Reader,
    [grpc, peer]: [Option<Address>; 2],
    founder: Option<&Founder>,
    listen: &Listen,
) -> Option<Advertise> {
    let mut resolve = |name: &str, given: Option<Address>, listed: Option<&Address>, listen: SocketAddr| {
        let key = format!("advertise.{name}");
        match (given, listed) {
            (Some(given), Some(listed)) if given != *listed => {
                reader.refuse(
                    &key,
                    format!("differs from the founders entry of this node ({listed}): make them agree"),
                );
                None
            }
            (Some(address), _) => Some(address),
            (None, Some(listed)) => Some(listed.clone()),
            (None, None) if listen.ip().is_unspecified() || listen.port() == 0 => {
                reader.refuse(
                    &key,
                    format!("is missing: listen.{name} is {listen}, which cannot be dialled; write the host:port at \
                             which other machines reach this node"),
                );
                None
            }
            (None, None) => Some(listen.to_string().parse().expect("an ip address and a port above 0")),
        }
    };
    let grpc = resolve("grpc", grpc, founder.map(|listed| &listed.grpc), listen.grpc);
    let peer = resolve("peer", peer, founder.map(|listed| &listed.peer), listen.peer);
    Some(Advertise { grpc: grpc?, peer: peer? })
}
