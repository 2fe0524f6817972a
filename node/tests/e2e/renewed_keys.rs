//! The Rust client after its key is replaced by one with other targets.

use std::fs;

use meridian_client::{Client, Config, Event};
use meridian_model::KeyHash;
use tokio::runtime::Runtime;
use tokio::time::timeout;

use crate::support::{Fixture, SOON, patient_options};

struct Scope {
    options: &'static str,
    flags: &'static [&'static str],
}

const WEB: Scope = Scope { options: " --target web", flags: &["banner"] };
const TILL: Scope = Scope { options: " --target till", flags: &["refund"] };
const ALL: Scope = Scope { options: "", flags: &["banner", "refund"] };

/// Each scope follows each other one.
const SCOPES: [Scope; 7] = [WEB, TILL, ALL, WEB, ALL, TILL, WEB];

fn flags(config: &Config) -> Vec<&'static str> {
    let document = String::from_utf8_lossy(&config.document);
    ALL.flags.iter().copied().filter(|flag| document.contains(flag)).collect()
}

#[test]
fn each_reader_gets_the_objects_of_each_renewed_key() {
    let at = Fixture::empty("renewed-keys");
    at.run("flag create ENV banner --format unleash --target web").ok();
    at.run("flag create ENV refund --target till").ok();
    let mut key = at.run("key create ENV").ok();
    let path = at.path("key");
    let renew = move || std::future::ready(Ok(fs::read_to_string(&path).unwrap().trim().into()));
    let runtime = Runtime::new().unwrap();
    let _entered = runtime.enter();
    let client = Client::renewing(patient_options(at.cluster.solo(), Some(key.trim())), renew).unwrap();
    let reader = client.reader("", "");
    let mut watch = client.watch("", "", 0);
    let (subscription, _) = runtime.block_on(client.subscribe("", "").wait(SOON).init());
    let mut changes = subscription.changes();

    for scope in SCOPES {
        let old_id = KeyHash::of(key.trim()).id();
        key = at.run(&format!("key create ENV{}", scope.options)).ok();
        at.write("key", &key);
        // A renewal after a denial would wait for its pause.
        runtime.block_on(client.renew_token()).unwrap();
        at.run(&format!("key revoke {old_id}")).ok();
        let each_has_it = async {
            assert_eq!(flags(&reader.read().await.unwrap()), scope.flags);
            assert_eq!(flags(changes.next().await.unwrap().config().unwrap()), scope.flags);
            loop {
                if let Event::Config(config) = watch.next().await.unwrap() {
                    break assert_eq!(flags(&config), scope.flags);
                }
            }
        };
        runtime.block_on(timeout(SOON, each_has_it)).expect("a reader keeps the objects of the old key");
    }
}
