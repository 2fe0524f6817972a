#![allow(clippy::unwrap_used)]

use std::fs;

use sha2::{Digest as _, Sha256};

use super::format::{MAX_DOCUMENT_BYTES, MAX_ROW_BYTES};
use super::*;

const CLUSTER: &str = "prod";

/// A file of version 1 with two rows and two documents, one of them empty.
fn golden() -> Vec<u8> {
    hex::decode(include_str!("version_1.hex").split_whitespace().collect::<String>()).unwrap()
}

#[derive(Clone, Debug, PartialEq)]
struct Model {
    meta: Meta,
    rows: Vec<(Vec<u8>, Vec<u8>)>,
    documents: Vec<(Digest, Stored)>,
}

fn contents(file: &SnapshotFile) -> Model {
    let (mut reader, mut rows) = (Reader::open(file.path()).unwrap(), Vec::new());
    while let Some(Record::Row { key, value }) = reader.next().unwrap() {
        rows.push((key, value));
    }
    let documents = file
        .digests_as_stored()
        .into_iter()
        .map(|digest| (digest, file.document(&digest).unwrap().unwrap()))
        .collect();
    Model { meta: file.meta().clone(), rows, documents }
}

fn small() -> Model {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, golden()).unwrap();
    contents(&SnapshotFile::open(file.path()).unwrap())
}

/// Has each kind of document, in an order that version 1 refuses.
fn with_patches() -> Model {
    let document = |seed, form| (Digest([seed; 32]), Stored { form, bytes: vec![seed; 3].into() });
    let documents = vec![
        document(3, Form::Whole),
        document(1, Form::Patch { base: Digest([3; 32]) }),
        document(2, Form::Unpatchable),
    ];
    Model { meta: Meta { model_version: 6, ..small().meta }, documents, ..small() }
}

fn write(snapshots: &SnapshotDir, model: &Model) -> SnapshotFile {
    snapshots.write(&model.meta, model.rows.iter().cloned(), model.documents.iter().cloned().map(Ok)).unwrap()
}

fn open(temp: &tempfile::TempDir) -> SnapshotDir {
    SnapshotDir::open(temp.path(), CLUSTER).unwrap()
}

fn newest(snapshots: &SnapshotDir) -> Option<String> {
    snapshots.newest().unwrap().map(|file| file.name())
}

#[test]
fn snapshot_round_trips_from_empty_to_largest_records() {
    let empty = Model { meta: Meta { rows: 0, ..small().meta }, rows: vec![], documents: vec![] };
    let mut large = small();
    large.rows[1] = (b"l".to_vec(), vec![b'x'; MAX_ROW_BYTES - 1]);
    large.documents[0].1.bytes = vec![7; MAX_DOCUMENT_BYTES].into();
    for model in [empty, small(), large, with_patches()] {
        let temp = tempfile::tempdir().unwrap();
        let file = write(&open(&temp), &model);
        assert!(contents(&file) == model);
        assert_eq!(file.size_bytes(), fs::metadata(file.path()).unwrap().len());
        assert_eq!(newest(&open(&temp)), Some(file.name()));
    }
}

/// A change of these bytes needs a new format version.
#[test]
fn snapshot_format_matches_version_1() {
    let (temp, model, golden) = (tempfile::tempdir().unwrap(), small(), golden());
    assert_eq!(model.rows, [(b"alpha".to_vec(), b"1".to_vec()), (b"beta".to_vec(), vec![])]);
    assert_eq!((model.meta.last.leader_id.node_id, &model.meta.membership[..]), (2, &b"one, two, three"[..]));
    let file = write(&open(&temp), &model);
    assert_eq!(fs::read(file.path()).unwrap(), golden);
    assert_eq!(file.name(), format!("1-1-{}.snapshot", hex::encode(&golden[golden.len() - 32..][..8])));
}

#[test]
fn snapshot_format_matches_version_2() {
    let temp = tempfile::tempdir().unwrap();
    let file = write(&open(&temp), &with_patches());
    let golden: String = include_str!("version_2.hex").split_whitespace().collect();
    assert_eq!(hex::encode(fs::read(file.path()).unwrap()), golden);
}

#[test]
fn patch_needs_one_base_before_it() {
    let temp = tempfile::tempdir().unwrap();
    let Model { meta, rows, documents } = with_patches();
    let refusal = |meta: &Meta, order: &[usize]| {
        let documents = order.iter().map(|place| Ok(documents[*place].clone()));
        open(&temp).write(meta, rows.iter().cloned(), documents).unwrap_err().to_string()
    };
    assert!(refusal(&meta, &[1, 2]).contains("the base of a patch is missing"));
    assert!(refusal(&meta, &[1, 0]).contains("the base of a patch is missing"));
    assert!(refusal(&meta, &[0, 1, 0]).contains("a document twice"));
    assert!(refusal(&small().meta, &[0, 1]).contains("version 1 has only whole documents"));
}

#[test]
fn document_damaged_after_verification_is_an_error() {
    let temp = tempfile::tempdir().unwrap();
    let file = write(&open(&temp), &small());
    let extent = file.content.documents.all().iter().find(|extent| extent.length > 0).unwrap();
    let mut bytes = golden();
    bytes[extent.offset as usize] ^= 1;
    fs::write(file.path(), bytes).unwrap();
    assert!(matches!(file.document(&extent.digest), Err(Error::Damaged { .. })));
}

#[test]
fn snapshot_with_any_changed_or_missing_byte_is_damaged() {
    let temp = tempfile::tempdir().unwrap();
    let file = write(&open(&temp), &small());
    let good = fs::read(file.path()).unwrap();
    let check = |bytes: &[u8], what: &str, at: usize| {
        fs::write(file.path(), bytes).unwrap();
        let result = SnapshotFile::open(file.path());
        assert!(matches!(result, Err(Error::Damaged { .. })), "{what} {at}: {result:?}");
    };
    for at in 0..good.len() {
        for bit in [0x01, 0x80] {
            let mut flipped = good.clone();
            flipped[at] ^= bit;
            check(&flipped, "flipped at", at);
        }
        check(&good[..at], "cut at", at);
        let zeroed = [&good[..at], &vec![0; good.len() - at]].concat();
        if zeroed != good {
            check(&zeroed, "zeroed from", at);
        }
    }
    check(&[&good[..], b"\0"].concat(), "longer by", 1);
}

#[test]
fn intact_snapshot_of_a_newer_version_is_refused_and_kept() {
    // The last byte of the format version, and of the model version.
    for at in [11, 69] {
        let temp = tempfile::tempdir().unwrap();
        let file = write(&open(&temp), &small());
        let mut newer = golden();
        newer[at] = 99;
        let end = newer.len() - 32;
        let checksum = Sha256::digest(&newer[..end]);
        newer[end..].copy_from_slice(&checksum);
        fs::write(file.path(), newer).unwrap();
        let result = open(&temp).newest();
        assert!(matches!(result, Err(Error::UnknownVersion { found: 99, .. })), "{result:?}");
        assert!(file.path().exists());
    }
}

#[test]
fn a_file_of_another_cluster_or_under_a_wrong_name_is_refused() {
    let temp = tempfile::tempdir().unwrap();
    let file = write(&open(&temp), &small());
    let other = SnapshotDir::open(temp.path(), "staging").unwrap();
    let told = other.newest().unwrap_err().to_string();
    assert!(told.contains("cluster \"prod\", not \"staging\""), "{told}");

    let moved = temp.path().join(file.name().replacen("1-1-", "2-1-", 1));
    files::rename(file.path(), &moved).unwrap();
    assert!(matches!(open(&temp).verify(&moved), Err(Error::Damaged { .. })));
}

#[test]
fn invalid_snapshot_leaves_no_file() {
    let temp = tempfile::tempdir().unwrap();
    let snapshots = open(&temp);
    let meta = small().meta;
    let row = |key: &str, bytes: usize| (key.as_bytes().to_vec(), vec![0; bytes]);
    let doc = |seed: u8, bytes: usize| Ok((Digest([seed; 32]), Stored::whole(vec![0; bytes].into())));
    let damaged = || Err(Error::damaged(Path::new("older"), "document 7 is unreadable"));
    let cases = [
        (vec![row("b", 1), row("a", 1)], vec![], "row keys do not rise"),
        (vec![row("a", 1), row("a", 1)], vec![], "row keys do not rise"),
        (vec![row("a", 1)], vec![], "1 rows were given, 2 announced"),
        (vec![row("a", MAX_ROW_BYTES)], vec![], "the limit is"),
        (vec![row("a", 1), row("b", 1)], vec![doc(2, 1), doc(1, 1)], "digests do not rise"),
        (vec![row("a", 1), row("b", 1)], vec![doc(1, MAX_DOCUMENT_BYTES + 1)], "the limit is"),
        (vec![row("a", 1), row("b", 1)], vec![doc(1, 1), damaged()], "is unreadable"),
    ];
    for (rows, documents, expected) in cases {
        let result = snapshots.write(&meta, rows.into_iter(), documents.into_iter());
        let told = result.unwrap_err().to_string();
        assert!(told.contains(expected), "{told:?} does not tell {expected:?}");
        assert_eq!(files::names(temp.path()).unwrap(), [""; 0]);
    }
}

#[test]
fn the_newest_two_and_the_last_damaged_are_kept() {
    let temp = tempfile::tempdir().unwrap();
    let snapshots = open(&temp);
    let mut model = small();
    let mut written = Vec::new();
    // Across a change in the number of digits: the order is that of numbers.
    for _ in 0..11 {
        model.meta.last.index += 1;
        written.push(write(&snapshots, &model));
    }
    snapshots.remove_before(snapshots.previous().unwrap().unwrap().index).unwrap();
    assert_eq!(files::names(temp.path()).unwrap(), [written[9].name(), written[10].name()].map(String::from));
    assert_eq!(newest(&snapshots), Some(written[10].name()));

    let damage = |file: &SnapshotFile| fs::write(file.path(), b"MERIDIAN").unwrap();
    damage(&written[10]);
    assert_eq!(newest(&snapshots), Some(written[9].name()));
    damage(&written[9]);
    assert_eq!(newest(&snapshots), None);
    assert_eq!(files::names(temp.path()).unwrap(), [format!("{}.damaged", written[9].name())]);
}

#[test]
fn leftovers_of_an_interrupted_write_are_cleared() {
    let temp = tempfile::tempdir().unwrap();
    let file = write(&open(&temp), &small());
    fs::write(temp.path().join("9-1.tmp"), b"half").unwrap();
    let snapshots = open(&temp);
    assert_eq!(files::names(temp.path()).unwrap(), [file.name()]);
    assert_eq!(newest(&snapshots), Some(file.name()));
}

/// A snapshot on one node and its bytes on the way to another.
fn transfer() -> (SnapshotFile, Vec<u8>, tempfile::TempDir, SnapshotDir) {
    let from = tempfile::tempdir().unwrap();
    let file = write(&open(&from), &small());
    let bytes = fs::read(file.path()).unwrap();
    let to = tempfile::tempdir().unwrap();
    let snapshots = open(&to);
    (file, bytes, to, snapshots)
}

#[test]
fn interrupted_transfer_resumes() {
    let (sent, bytes, to, snapshots) = transfer();
    let name = sent.name();
    for (step, part) in bytes.chunks(70).enumerate() {
        let mut incoming = snapshots.incoming(&name, sent.size_bytes()).unwrap();
        assert_eq!(incoming.offset(), step as u64 * 70);
        assert_eq!(incoming.append(part).unwrap(), step as u64 * 70 + part.len() as u64);
        if incoming.offset() < sent.size_bytes() {
            assert!(matches!(incoming.finish(), Err(Error::Refused { .. })), "is not complete");
        }
    }
    // A restart between the last byte and the end, too.
    let arrived = open(&to).incoming(&name, sent.size_bytes()).unwrap().finish().unwrap();
    assert_eq!((arrived.name(), arrived.meta()), (sent.name(), sent.meta()));
    assert_eq!(contents(&arrived), small());
    assert_eq!(files::names(to.path()).unwrap(), [name]);
}

#[test]
fn a_transfer_with_wrong_bytes_starts_over() {
    let (sent, mut bytes, to, snapshots) = transfer();
    bytes[100] ^= 1;
    let mut incoming = snapshots.incoming(&sent.name(), sent.size_bytes()).unwrap();
    incoming.append(&bytes).unwrap();
    assert!(matches!(incoming.finish(), Err(Error::Damaged { .. })));
    assert_eq!(snapshots.incoming(&sent.name(), sent.size_bytes()).unwrap().offset(), 0);

    // Whole, but not what the name says.
    bytes[100] ^= 1;
    let other = sent.name().replacen("1-1-", "3-1-", 1);
    let mut incoming = snapshots.incoming(&other, sent.size_bytes()).unwrap();
    incoming.append(&bytes).unwrap();
    assert!(matches!(incoming.finish(), Err(Error::Damaged { .. })));
    assert_eq!(files::names(to.path()).unwrap(), [""; 0]);
}

#[test]
fn a_transfer_is_bounded() {
    let (sent, bytes, to, snapshots) = transfer();
    for bad in [
        "",
        "1-1-00.snapshot",
        "../1-1-0011223344556677.snapshot",
        "01-1-0011223344556677.snapshot",
        "1-1-00112233445566FF.snapshot",
        "1-1-0011223344556677.snapshot/x",
        "+1-1-0011223344556677.snapshot",
    ] {
        assert!(matches!(snapshots.incoming(bad, 10), Err(Error::Refused { .. })), "{bad:?}");
    }
    assert!(matches!(snapshots.incoming(&sent.name(), u64::MAX), Err(Error::Refused { .. })));

    let mut incoming = snapshots.incoming(&sent.name(), 100).unwrap();
    assert!(matches!(incoming.append(&bytes[..101]), Err(Error::Refused { .. })));
    incoming.append(&bytes[..100]).unwrap();
    assert!(matches!(snapshots.incoming(&sent.name(), 100), Err(Error::Locked { .. })), "one at a time");
    drop(incoming);

    assert_eq!(
        snapshots.incoming(&sent.name(), 50).unwrap().offset(),
        0,
        "longer than announced: not this file"
    );
    let newer = "9-1-0011223344556677.snapshot";
    drop(snapshots.incoming(newer, 100).unwrap());
    assert_eq!(files::names(to.path()).unwrap(), [format!("incoming-{newer}.part")]);
}
