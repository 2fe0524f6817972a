//! This build opens the data directories of each release, shows users the same content, and continues from it.

use std::fs;

use meridian_model::Digest;

use crate::support::Node;
use crate::support::released::checks::{
    check, convert, finish_upgrade, go_on, take_a_stop, with_each_record, workbench,
};
use crate::support::released::record::{Ask, Record, Setup, start_edge, wait_for_edge};
use crate::support::released::since_0_4_0::{NEWEST, OLDEST, PROJECTS, document};
use crate::support::released::{
    since_0_2_0, since_0_3_0, since_0_4_0, since_0_5_0, since_0_6_0, since_0_7_0,
};

#[test]
fn data_directories_of_each_release_open_whole() {
    with_each_record(|record| {
        let mut bench = workbench(&record);
        record.unpack("node", &bench.node().data_dir);
        bench.run("audit verify --data-dir {data}").ok();

        // The node is down, so these answers come from the edge's own disk.
        let setup = record.setup();
        let edge = start_edge(&bench, &setup.edge_token, Some(&record));
        for recorded in record.answers() {
            let is_for_edge = matches!(recorded.question.ask, Ask::Edge(_));
            // An edge denies a key only after its upstream has confirmed that.
            if is_for_edge && recorded.status == 200 {
                check(recorded, &bench, &edge, &[]);
            }
        }

        advertise_recorded_addresses(bench.node(), &setup);
        bench.start(&[]);
        wait_for_edge(&edge);
        // A node sets aside a snapshot that it cannot read, and might then find everything in the log.
        for file in fs::read_dir(record.directory.join("node/group-1/snapshots")).unwrap() {
            let snapshot = bench.node().data_dir.join("group-1/snapshots").join(file.unwrap().file_name());
            assert!(snapshot.exists(), "the node has dropped {}", snapshot.display());
        }
        record.answers().into_iter().for_each(|recorded| check(recorded, &bench, &edge, &[]));
        go_on(&bench, &edge);
        take_a_stop(&bench);
        if record.is_since([0, 2, 0]) {
            since_0_2_0::go_on(&bench, &edge);
        }
        if record.is_since([0, 4, 0]) {
            since_0_4_0::go_on(&bench, &edge);
        }
        if record.is_since([0, 5, 0]) {
            since_0_5_0::go_on(&bench, &edge);
        }
        if record.is_since([0, 6, 0]) {
            since_0_6_0::go_on(&bench);
        }
        if record.is_since([0, 7, 0]) {
            since_0_7_0::go_on(&bench);
        }
        if record.is_since([0, 3, 0]) {
            since_0_3_0::go_on(&bench, &edge);
        }
        convert(&bench);
        finish_upgrade(&record, &bench, &edge);
        assert!(bench.node().stop().success());
        bench.run("audit verify --data-dir {data}").ok();
    });
}

/// A node stores a document whole if a patch saves too little, and the record would then prove nothing about patches.
#[test]
fn records_hold_old_releases_as_patches() {
    /// The kind of a snapshot's record that is followed by a patch's digest and by that of its base.
    const PATCH: u8 = 4;
    let records: Vec<_> = Record::all().into_iter().filter(|record| record.is_since([0, 4, 0])).collect();
    assert!(!records.is_empty(), "0.4.0 has no record");
    for record in records {
        let snapshots = fs::read_dir(record.directory.join("node/group-1/snapshots")).unwrap();
        let snapshots = snapshots.map(|entry| fs::File::open(entry.unwrap().path()).unwrap());
        let snapshots: Vec<_> = snapshots.flat_map(|file| zstd::decode_all(file).unwrap()).collect();
        let backup = fs::read(record.directory.join("backup")).unwrap();
        for (file, project) in [(&snapshots, PROJECTS[0]), (&backup, PROJECTS[0]), (&backup, PROJECTS[1])] {
            let digest = |version| Digest::of(document(project, version).to_string().as_bytes()).0;
            for version in OLDEST..NEWEST {
                let head = [&[PATCH][..], &digest(version), &digest(version + 1)].concat();
                let is_patch = file.windows(head.len()).any(|bytes| bytes == head);
                assert!(is_patch, "{}: version {version} of {project}", record.directory.display());
            }
        }
    }
}

/// The node still listens on free ports. A node whose advertised address has changed calls its old port, which may
/// now belong to another program.
fn advertise_recorded_addresses(node: &Node, setup: &Setup) {
    let config = fs::read_to_string(&node.config).unwrap();
    let (settings, founder) = config.split_once("[[founders]]").unwrap();
    let founder = founder.replace(&node.listen.grpc.to_string(), &setup.grpc_address);
    let founder = founder.replace(&node.listen.peer.to_string(), &setup.peer_address);
    fs::write(&node.config, format!("{settings}[[founders]]{founder}")).unwrap();
}
