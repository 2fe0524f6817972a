//! Keys and tokens that were made without options give no more access than they need.

use serde_json::{Value, json};

use crate::support::rollouts::words;
use crate::support::{Fixture, ManualCluster, Node, http_get_with, http_post_with, meridian_with, until};

const HOUR_MS: u64 = 3_600_000;

fn lifetime_ms(credential: &Value) -> Option<u64> {
    Some(credential["expires_at_ms"].as_u64()? - credential["created_at_ms"].as_u64().unwrap())
}

fn id(credential: &Value) -> &str {
    credential["id"].as_str().unwrap()
}

#[test]
fn only_an_admin_extends_a_token_and_a_rotation_keeps_the_lifetime() {
    let at = Fixture::empty("expiry");
    let create = |options: &str| {
        at.admin.json(&format!("operator create expiry --role admin --project expiry --expires 1h {options}"))
    };
    let by = |token: &Value, line: &str| {
        let variables =
            [("MERIDIAN_ENDPOINTS", at.cluster.solo()), ("MERIDIAN_TOKEN", token["token"].as_str().unwrap())];
        meridian_with(&variables, &words(&format!("{line} --output json")))
    };
    for (options, holder_extends, admin_extends) in
        [("", false, true), ("--renewable", true, true), ("--not-renewable", false, false)]
    {
        let [own, other] = [(); 2].map(|()| create(options));
        let is_later = |new: &Value, old: &Value| {
            new["expires_at_ms"].as_u64().unwrap() > old["expires_at_ms"].as_u64().unwrap()
        };
        let child = by(&own, "operator create child --role reader --project expiry").json();
        assert_eq!(is_later(&child, &own), holder_extends, "{options}");
        assert_eq!(is_later(&by(&own, "operator rotate").json(), &own), holder_extends, "{options}");
        let rotated = at.admin.json(&format!("operator rotate {}", id(&other)));
        assert_eq!(is_later(&rotated, &other), admin_extends, "{options}");
        assert_eq!(lifetime_ms(&rotated) == Some(HOUR_MS), admin_extends, "{options}");
    }
    assert_eq!(by(&create(""), "operator create child --role reader --project expiry --renewable").code, 6);

    let key = at.admin.json("key create ENV --expires 2h");
    let rotate =
        |key: &Value, options: &str| at.admin.json(&format!("key rotate {} --overlap 1h {options}", id(key)));
    let second = rotate(&key, "");
    assert_eq!([lifetime_ms(&second), lifetime_ms(&rotate(&key, ""))], [Some(2 * HOUR_MS); 2]);
    let lasting = rotate(&second, "--expires never");
    assert_eq!([lifetime_ms(&lasting), lifetime_ms(&rotate(&lasting, ""))], [None; 2]);
}

#[test]
fn new_key_reads_no_earlier_version_unless_it_asks_for_history() {
    let at = Fixture::empty("no-history");
    for document in [r#"{"password":"hunter2","pool":8}"#, r#"{"pool":8}"#] {
        at.cluster.publish(&at.environment, "json", document, &["--accept", "removed"]).ok();
    }
    for (options, expected, listed) in [
        ("", 403, "service"),
        ("--canary", 403, "canary"),
        ("--job", 403, "job"),
        ("--job --no-history", 403, "job, in a page"),
        ("--history", 200, "service, with history"),
    ] {
        let key = at.admin.json(&format!("key create ENV {options}"));
        let credential = format!("authorization: Bearer {}", key["secret"].as_str().unwrap());
        let status = |version: u64| {
            let path = format!("/v1/projects/no-history/environments/live/versions/{version}");
            http_get_with(&at.cluster.http["solo"], &path, &[&credential]).unwrap().0
        };
        assert_eq!([status(1), status(2)], [expected, 200], "{options}");
        let list = at.run("key list ENV").ok();
        assert!(list.lines().any(|line| line.starts_with(id(&key)) && line.ends_with(listed)), "{list}");
    }
}

#[test]
fn agent_whose_key_is_refused_serves_its_application_but_no_public_key() {
    let mut cluster = ManualCluster::seeded(1, "1");
    let run = |line: &str| cluster.meridian(&words(&format!("{line} --output json"))).json();
    run("env create shop/flags");
    run("flag create shop/flags cart --format flagd --share 100");
    let [own, public] = ["", "--public"].map(|options| run(&format!("key create shop/flags {options}")));
    let [mut refused, mut cut_off] = [(0, own.clone()), (1, run("key create shop/flags"))]
        .map(|(index, key)| cluster.agent(index, &cluster.endpoints(), key["secret"].as_str().unwrap()));
    let status = |agent: &Node, key: &Value| {
        let credential = format!("authorization: Bearer {}", key["secret"].as_str().unwrap());
        let context = json!({"context": {"targetingKey": "u1"}}).to_string();
        let address = agent.listen.http.to_string();
        http_post_with(&address, "/ofrep/v1/evaluate/flags/cart", &[&credential], &context).unwrap().0
    };
    for agent in [&mut refused, &mut cut_off] {
        agent.start_ready();
        assert_eq!(status(agent, &public), 200);
    }
    run(&format!("key revoke {}", id(&own)));
    until("the agent refuses the public key", || status(&refused, &public) == 403);

    cluster.nodes[0].kill();
    for agent in [&mut refused, &mut cut_off] {
        agent.stop();
        agent.start_ready();
    }
    assert_eq!(
        [status(&refused, &own), status(&refused, &public), status(&cut_off, &public)],
        [200, 403, 200]
    );
}

#[test]
fn keys_and_tokens_are_revoked_by_a_name_that_fits_only_one() {
    let at = Fixture::empty("names");
    at.admin.json("env create names/other");
    for (create, revoke) in [
        ("key create names/other --label orders", "key revoke names/other orders"),
        ("operator create named-twice --role reader --project names", "operator revoke named-twice"),
    ] {
        let [first, second] = [(); 2].map(|()| at.admin.json(create));
        at.admin.run(revoke).fails(1, &[id(&first), id(&second)]);
        at.admin.json(&format!("{} revoke {}", words(create)[0], id(&first)));
        assert_eq!(id(&at.admin.json(revoke)), id(&second));
        at.admin.run(revoke).fails(3, &["is named"]);
    }
}
