//! The command, the history and chat messages describe a change in the same words.

use serde_json::{Value, json};

use crate::support::{Fixture, until};

fn flags() -> String {
    let switch = json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "on"});
    let items = json!({
        "state": "ENABLED", "variants": {"small": 4711, "large": 90210}, "defaultVariant": "small",
        "meridianSafeValue": "small",
    });
    json!({"flags": {"cart": switch, "banner": switch, "items": items}}).to_string()
}

/// The chat messages about a project, oldest first.
fn messages(at: &Fixture) -> Vec<String> {
    let project = at.environment.split('/').next().unwrap();
    let (cursor, chat) = (at.path("cursor"), at.path("chat"));
    let post = format!("cat >> {}", chat.display());
    let line = ["audit", "tail", "--project", project, "--cursor", cursor.to_str().unwrap(), "--run", &post];
    at.cluster.meridian(&line).ok();
    let text = |line| serde_json::from_str::<Value>(line).unwrap()["text"].as_str().unwrap().to_owned();
    std::fs::read_to_string(chat).unwrap().lines().map(text).collect()
}

#[test]
fn all_places_say_stopped_resumed_and_the_percentage() {
    let at = Fixture::empty("described-alike");
    at.cluster.publish(&at.environment, "flagd", flags(), &[]).ok();
    for (line, in_chat) in [
        ("flag stop ENV cart", "cart: stopped, everybody → nobody (off)"),
        ("flag resume ENV cart", "cart: resumed, nobody (off) → everybody"),
        ("flag ramp ENV items 10", "items: variant small → variant large for 10 %, variant small for 90 %"),
        ("flag ramp ENV items 100", "items: variant large for 10 %, variant small for 90 % → variant large"),
        ("flag stop ENV items --value large", "items: stopped, variant large → variant large (forced)"),
        (
            "flag stop ENV items --value small",
            "items: stopped, variant large (forced) → variant small (forced)",
        ),
        ("flag ramp ENV banner 5", "banner: everybody → 5 %"),
        ("rollback ENV", "banner: 5 % → everybody"),
    ] {
        let description = &*in_chat.replace("variant small", "4711").replace("variant large", "90210");
        at.run(&format!("{line} --dry-run")).says(&["valid: ", description]);
        at.run(line).says(&[description]);
        at.run("history ENV --limit 1").says(&[description]);
        let message = messages(&at).pop().unwrap();
        assert!(message.contains(in_chat), "{message}");
    }
    at.run("flag history ENV cart --limit 1").says(&[" resumed  "]);
    let all = messages(&at).join("\n");
    assert!(all.contains("rolled back; banner"), "{all}");
    assert!(["4711", "90210", "publish"].iter().all(|word| !all.contains(word)), "{all}");
}

#[test]
fn author_approver_and_history_read_the_same_difference() {
    let at = Fixture::empty("described-requests");
    let storage = |keep_days| json!({"bucket": "orders-eu", "compress": true, "keep_days": keep_days});
    at.run(&format!("flag create ENV storage --format flagd --value {}", storage(365))).ok();
    at.run("segment create ENV pilots --when id=acme").ok();
    at.run("flag create ENV search --segment pilots").ok();
    at.run("flag stop ENV search").ok();
    at.run("env set ENV --approvals on --accept-unknown-values").ok();
    let author = at.operator("described-author --role publisher --project described-requests");
    for (line, description) in [
        ("flag resume ENV search", "search: resumed, nobody (off) → everybody in segment pilots"),
        ("flag value ENV storage 47 --field keep_days", "storage: keep_days 365 → 47"),
        (
            "flag allow ENV pilots initech",
            "pilots: everybody whose targetingKey is acme → everybody whose targetingKey is acme or initech; also reaches search",
        ),
    ] {
        author.run(&format!("{line} --queue")).says(&[description]);
        let number = at.admin.json("queue list ENV")["queue"][0]["number"].take();
        let shown = at.run(&format!("queue show ENV {number}")).says(&[description]);
        assert!(!shown.contains("value-"), "{shown}");
        at.run(&format!("queue approve ENV {number}")).ok();
        until("the history has it", || at.run("history ENV --limit 1").ok().contains(description));
    }
    let all = messages(&at).join("\n");
    assert!(all.contains("storage: keep_days changed") && all.contains("; also reaches search"), "{all}");
    assert!(["365 ", "orders-eu", "acme", "initech", "value-"].iter().all(|it| !all.contains(it)), "{all}");
}

#[test]
fn staged_change_is_not_announced_as_complete() {
    let at = Fixture::staged("described-stages", "flagd", &flags());
    at.run("flag disable ENV cart").ok();
    at.finish_rollout();
    let staged = "; begins a staged rollout";
    at.run("history ENV --limit 1").says(&[staged]);
    let [.., begun, finished] = &messages(&at)[..] else { panic!("messages are missing") };
    assert!(begun.contains(staged), "{begun}");
    assert!(
        finished.contains("the rollout has finished") && !finished.contains("finish-rollout"),
        "{finished}"
    );
}

#[test]
fn stop_inside_plain_json_names_its_flag() {
    let at = Fixture::empty("described-nested");
    at.cluster.publish(&at.environment, "json", r#"{"features": {"cart": true, "search": true}}"#, &[]).ok();
    at.run("flag stop ENV features.cart").says(&["features.cart: stopped, now off"]);
    at.run("history ENV --limit 1").says(&["features.cart: stopped, now off"]);
}

#[test]
fn files_say_what_they_delete_first_and_give_the_values() {
    let at = Fixture::empty("described-files");
    let file = |timeout: u32, names: std::ops::Range<u32>| {
        let mut file: serde_json::Value = names.map(|n| (format!("k{n:02}"), serde_json::json!(n))).collect();
        file["api"] = serde_json::json!({"timeout": timeout});
        file
    };
    at.admin.with_file("publish ENV FILE --format json", &file(86_400, 0..3)).ok();
    let lines = ["  k00: 0 → deleted\n  api: timeout 86400 → 13579\n  k03: added, 3\n", "  and 9 more\n"];
    at.write("ENV.json", file(13_579, 1..30));
    at.says("plan DIR", 2, &lines);
    at.says("apply DIR", 0, &lines);
    at.run("history ENV --limit 1").says(&["k00: 0 → deleted, api: timeout 86400 → 13579"]);
    at.admin.with_file("publish ENV FILE", &file(24_680, 1..30)).says(&["api: timeout 13579 → 24680"]);
    let logged =
        messages(&at).join("\n") + &at.run("audit tail --project described-files --output json").ok();
    assert!(logged.contains("api: timeout changed") && !logged.contains("13579 "), "{logged}");
}
