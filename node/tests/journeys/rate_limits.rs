//! A limit refuses the key that exceeds it, and no other.

use meridian_model::KeyHash;

use crate::support::{ManualCluster, fetch_from, until};

#[test]
fn limit_of_one_key_spares_another_and_can_be_cleared() {
    let cluster = ManualCluster::seeded(1, "1");
    let [limited, other] =
        [(); 2].map(|()| cluster.meridian(&["key", "create", "shop/live"]).ok().trim().to_owned());
    let served_of_20 = |key: &str| fetch_from(&cluster.nodes[0], key, [7; 20]);
    let id = KeyHash::of(&limited).id().to_string();

    cluster.meridian(&["limit", "set", "--key", &id, "--rate", "1", "--burst", "1"]).ok();
    until("the limit refuses most requests", || served_of_20(&limited) < 10);
    assert_eq!(served_of_20(&other), 20);

    cluster.meridian(&["limit", "clear", "--key", &id]).ok();
    until("all requests are served again", || served_of_20(&limited) == 20);
}
