//! The replicated state: commands, rows and snapshot files.

use std::fs;

use bytes::Bytes;
use meridian_model::row::RowKey;
use meridian_model::{State, audit, wire};
use meridian_replication::offline::recovery;
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;

use crate::parts;

/// After any sequence of commands, the state round-trips through its rows.
pub fn commands(input: &[u8]) {
    let mut state = State::default();
    for part in parts(input) {
        let Ok(command) = wire::decode_command(Bytes::copy_from_slice(part)) else { continue };
        let again = wire::decode_command(wire::encode_command(&command));
        assert_eq!(again.ok().as_ref(), Some(&command), "a command changed on its way");
        state.apply(command);
    }
    let restored = State::from_rows(state.rows()).expect("own rows can be read");
    assert_eq!(restored.tally(), state.tally());
    assert!(restored.rows().eq(state.rows()), "rows changed on their way");
}

/// Damaged rows are either refused, or give a state that round-trips.
pub fn catalog_rows(input: &[u8]) {
    let parts = parts(input);
    let rows = || parts.chunks_exact(2).map(|row| (row[0], row[1]));
    for (key, _) in rows() {
        if let Ok(parsed) = RowKey::decode(key) {
            assert_eq!(parsed.encode(), key, "two keys are one");
        }
    }
    if let Ok(state) = State::from_rows(rows()) {
        State::from_rows(state.rows()).expect("own rows can be read");
    }
}

/// A snapshot or a backup. An even first byte appends a valid footer, without which parsing stops early. The
/// next two bytes are the footer's row and document counts.
pub fn snapshot_file(input: &[u8]) {
    let [sealed, rows, documents, body @ ..] = input else { return };
    let mut file = body.to_vec();
    if sealed % 2 == 0 {
        file.push(0);
        file.extend(u64::from(*rows).to_be_bytes());
        file.extend(u64::from(*documents).to_be_bytes());
        file.extend((file.len() as u64 + 8 + 32).to_be_bytes());
        let checksum = Sha256::digest(&file);
        file.extend(checksum);
    }
    thread_local! {
        static DIRECTORY: TempDir = TempDir::new().expect("there is room for a small file");
    }
    DIRECTORY.with(|directory| {
        let path = directory.path().join("snapshot");
        fs::write(&path, &file).expect("a small file can be written");
        let _ = recovery::verify(&path);
    });
}

/// A chain that passes the check without a head also passes it with its reported head.
pub fn audit_chain(input: &[u8]) {
    let parts = parts(input);
    let rows: Vec<(u64, &[u8])> = (1..).zip(parts.iter().copied()).collect();
    if let Ok(span) = audit::check(&rows, None) {
        let whole = audit::check(&rows, Some(span.head));
        assert!(rows.is_empty() || whole == Ok(span), "{whole:?} is not {span:?}");
    }
    let head = audit::Head { sequence: rows.len() as u64, hash: [0; 32] };
    let _ = audit::check(&rows, Some(head));
}
