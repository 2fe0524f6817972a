//! Clusters with mutual TLS: founding, refusals and certificate rotation.

use meridian_replication::{PeerTls, peer_name};

use crate::certificates::{Authority, VALID, Years, trust};
use crate::support::{Cluster, TOKEN, web};

fn tls(authority: &Authority, node_id: u64, years: Years) -> PeerTls {
    let identity = authority.sign(&peer_name("test", node_id), years);
    PeerTls::new(identity.chain, identity.key, trust(&[authority])).unwrap()
}

/// Starts three nodes with certificates of this authority.
async fn three(authority: &Authority) -> Cluster {
    let mut cluster = Cluster::new(3);
    for id in 1..=3 {
        cluster.tls.insert(id, tls(authority, id, VALID));
        cluster.start(id).await;
    }
    cluster.create(&web()).await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_cluster_replicates_elects_and_accepts_joins() {
    let authority = Authority::new("ours");
    let mut cluster = three(&authority).await;
    cluster.publish(&web(), "first").await;
    cluster.invite(4, "us-west", Some(TOKEN), false);
    cluster.tls.insert(4, tls(&authority, 4, VALID));
    cluster.start(4).await;
    cluster.served(4, &web(), "first").await;

    let leader = cluster.leader().await;
    cluster.stop(leader).await;
    cluster.publish(&web(), "second").await;
    cluster.served(4, &web(), "second").await;
    cluster.start(leader).await;
    cluster.served(leader, &web(), "second").await;
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn untrusted_node_is_isolated_and_reported() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let mut cluster = three(&ours).await;
    for (tls, expected) in [
        (tls(&ours, 3, 2000..2001), "certificate expired"),
        (tls(&theirs, 3, VALID), "UnknownIssuer"),
        (tls(&ours, 2, VALID), "node-2.test.meridian"),
    ] {
        cluster.stop(3).await;
        cluster.publish(&web(), expected).await;
        cluster.tls.insert(3, tls);
        cluster.start(3).await;
        cluster
            .eventually("another node says why it does not reach node 3", async || {
                let reports = cluster.up[&1].cluster().await;
                let report = reports.into_iter().find(|report| report.node_id == 3)?;
                report.status.err()?.contains(expected).then_some(())
            })
            .await;
        let view = cluster.up[&3].catalog().view();
        let served = view.served(&web()).map(|served| served.document.open().unwrap());
        assert_ne!(served.as_deref(), Some(expected.as_bytes()), "it is not told what was published");
    }
    cluster.stop(3).await;
    cluster.tls.insert(3, tls(&ours, 3, VALID));
    cluster.start(3).await;
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn authority_rotation_keeps_connections() {
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let mut cluster = three(&old).await;
    let leader = cluster.leader().await;
    let term = cluster.up[&leader].status().term;
    // All nodes trust both authorities, then renew their certificates, then drop the old authority.
    let steps: [(&str, &Authority, &[&Authority]); 3] =
        [("both", &old, &[&old, &new]), ("renewed", &new, &[&old, &new]), ("done", &new, &[&new])];
    for (step, signed_by, trusted) in steps {
        for id in 1..=3 {
            let identity = signed_by.sign(&peer_name("test", id), VALID);
            cluster.tls[&id].replace(identity.chain, identity.key, trust(trusted)).unwrap();
            let text = format!("{step} {id}");
            cluster.publish(&web(), &text).await;
            for reader in 1..=3 {
                cluster.served(reader, &web(), &text).await;
            }
        }
    }
    let status = cluster.up[&leader].status();
    assert_eq!((status.leader, status.term), (leader, term), "no connection was lost");
    assert!(cluster.tls.values().all(|tls| tls.refused() == 0), "{:?}", cluster.tls);

    // From here on every connection is a new one.
    for id in 1..=3 {
        cluster.stop(id).await;
        cluster.start(id).await;
    }
    cluster.publish(&web(), "after").await;
    cluster.agree().await;
}
