//! ID lists, from the commands and the directory of configs to the bytes that an SDK downloads.

use std::fs;

use serde_json::{Value, json};

use crate::support::{
    CommandOutput, ManualCluster, Node, SOON, eventually, file, gates, http_exchange, http_get,
    http_get_with, meridian, shared, until,
};

/// The first 8 characters of `printf ann | openssl dgst -sha256 -binary | base64`.
const ANN: &str = "SZFeDX1L";
const BOB: &str = "gbY32PzS";

/// Runs a command on the list `beta` of `shop/live`.
fn change(cluster: &ManualCluster, verb: &str, ids: &str) {
    cluster.meridian(&["list", verb, "shop/live", "beta", file(ids).path().to_str().unwrap()]).ok();
}

/// Waits until the index of this node has `beta` with this size.
fn described(node: &Node, key: &str, size: u64, headers: &[&str]) -> Value {
    let path = format!("/v1/get_id_lists/{}.json", key.trim());
    eventually(&format!("beta has {size} bytes"), SOON, || {
        let (_, index) = http_get_with(&node.listen.http.to_string(), &path, headers)?;
        Some(serde_json::from_str::<Value>(&index).ok()?["beta"].take()).filter(|list| list["size"] == size)
    })
}

fn path(list: &Value) -> &str {
    let url = list["url"].as_str().unwrap();
    &url[url.find("/v1/").unwrap()..]
}

/// Downloads without a key, and returns the raw response.
fn download(node: &Node, path: &str, start: u64) -> String {
    let headers = [&format!("Range: bytes={start}-"), "Accept-Encoding: gzip"];
    http_exchange(&node.listen.http.to_string(), &format!("GET {path}"), &headers, "").unwrap()
}

#[track_caller]
fn check_tail(node: &Node, list: &Value, start: u64, expected: &str) {
    let response = download(node, path(list), start);
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    assert_eq!(body, expected, "{head}");
    let size = start + body.len() as u64;
    let range = format!("content-range: bytes {start}-{}/{size}", size - 1);
    for line in ["HTTP/1.1 206 Partial Content", &format!("content-length: {}", body.len()), &range] {
        assert!(head.lines().any(|found| found == line), "{line}: {head}");
    }
}

#[test]
fn id_list_url_works_on_members_and_edges_until_its_key_ends() {
    let mut cluster = ManualCluster::seeded(1, "1");
    let key = cluster.meridian(&["key", "create", "shop/live"]).ok();
    let token = cluster.meridian(&["operator", "create", "edge", "--role", "edge"]).ok();
    change(&cluster, "add", "ann");
    let member = &cluster.nodes[0];
    let mut edge = cluster.edge(0, &member.listen.grpc.to_string(), token.trim());
    edge.start_ready();
    let list = described(member, &key, 20, &[]);
    assert_eq!(list["url"], format!("http://{}{}", member.listen.http, path(&list)));
    assert!(!path(&list).contains(key.trim()));
    let proxy = ["X-Forwarded-Proto: https", "X-Forwarded-Host: a.example, b", "X-Forwarded-Prefix: /flags/"];
    assert_eq!(described(&edge, &key, 20, &proxy)["url"], format!("https://a.example/flags{}", path(&list)));

    change(&cluster, "add", "ann\nbob");
    change(&cluster, "remove", "ann");
    let whole = format!("-AAAAAAAA\n+{ANN}\n+{BOB}\n-{ANN}\n");
    for node in [member, &edge] {
        assert_eq!(described(node, &key, 40, &[])["fileID"], list["fileID"]);
        for start in [0, 3, 10, 20, 39] {
            check_tail(node, &list, start, &whole[start as usize..]);
        }
        assert_eq!(http_get(&node.listen.http.to_string(), path(&list)), Some((200, whole.clone())));
    }
    for (path, start, status) in [
        (path(&list).to_owned(), 40, "416"),
        (path(&list).to_owned(), u64::MAX, "416"),
        (path(&list).replace(list["fileID"].as_str().unwrap(), "1"), 0, "404"),
        (path(&list).replace("/beta/", "/other/"), 0, "403"),
        (format!("{}00", path(&list)), 0, "403"),
    ] {
        let refusal = download(member, &path, start);
        assert!(&refusal[9..12] == status && !refusal.contains("content-length"), "{refusal}");
    }

    cluster.nodes[0].kill();
    edge.kill();
    edge.start_ready();
    check_tail(&edge, &list, 0, &whole);
    cluster.nodes[0].start_ready();
    let key_id = path(&list).rsplit('/').nth(1).unwrap();
    cluster.meridian(&["key", "revoke", key_id]).ok();
    until("the URL ends with its key", || download(&edge, path(&list), 0).contains("was revoked"));
}

#[test]
fn id_list_restored_from_backup_is_a_newer_file() {
    let (lost, mut restored) = (ManualCluster::seeded(1, "1"), ManualCluster::new(1));
    let (key, files) = (lost.meridian(&["key", "create", "shop/live"]).ok(), tempfile::tempdir().unwrap());
    let backup = files.path().join("backup").to_str().unwrap().to_owned();
    change(&lost, "add", "ann");
    lost.meridian(&["backup", &backup]).ok();
    change(&lost, "add", "eve");
    let held = described(&lost.nodes[0], &key, 30, &[]);

    meridian(&["restore", &backup, "--config", restored.nodes[0].config.to_str().unwrap()]).ok();
    restored.nodes[0].start_ready();
    change(&restored, "add", "ann\nbob");
    let list = described(&restored.nodes[0], &key, 30, &[]);
    assert_ne!(list["fileID"], held["fileID"]);
    assert!(list["creationTime"].as_u64() > held["creationTime"].as_u64());
    check_tail(&restored.nodes[0], &list, 10, &format!("+{ANN}\n+{BOB}\n"));
}

#[test]
fn long_id_list_is_backed_up_with_its_pin_and_waits_for_older_nodes() {
    let mut lost = ManualCluster::new(1).start_with(&[("MERIDIAN_MAX_STATE_VERSION", "9")]);
    lost.meridian(&["project", "create", "shop"]).ok();
    lost.meridian(&["env", "create", "shop/live"]).ok();
    let ids = file((0..10_000).map(|number| format!("user-{number}\n")).collect::<String>());
    let add = ["list", "add", "shop/live", "beta", ids.path().to_str().unwrap()];
    lost.meridian(&add).fails(1, &["state version 10", "max_state_version"]);
    change(&lost, "add", "ann");
    assert!(lost.nodes[0].stop().success());
    lost.nodes[0].start_ready();
    lost.meridian(&add).ok();

    let (mut restored, files) = (ManualCluster::new(1), tempfile::tempdir().unwrap());
    let backup = files.path().join("backup").to_str().unwrap().to_owned();
    lost.meridian(&["backup", &backup]).ok();
    meridian(&["restore", &backup, "--config", restored.nodes[0].config.to_str().unwrap()]).ok();
    restored.nodes[0].start_ready();
    restored.meridian(&["pin", "list", "shop/live"]).says(&["10000 ids added"]);
}

#[test]
fn id_list_that_a_rule_names_is_a_warning_until_it_exists() {
    const WARNING: &str = r#"list "blocked" does not exist: every user meets this condition"#;
    let (cluster, configs) = (shared(), tempfile::tempdir().unwrap());
    let (at, directory) = (cluster.environment("unlisted"), configs.path().to_str().unwrap());
    let mut project: Value = serde_json::from_str(&gates(&[("checkout", true)])).unwrap();
    project["condition_map"]["everyone"] = json!({
        "type": "unit_id", "idType": "userID", "operator": "not_in_segment_list", "targetValue": "blocked",
    });
    assert!(cluster.publish(&at, "statsig", project.to_string(), &[]).ok().contains(WARNING));

    fs::create_dir_all(format!("{directory}/{at}.lists")).unwrap();
    fs::write(format!("{directory}/{at}.statsig.json"), format!("{project:#}")).unwrap();
    until("the plan warns", || cluster.meridian(&["plan", directory]).stdout.contains(WARNING));
    fs::write(format!("{directory}/{at}.lists/blocked.txt"), "eve").unwrap();
    for command in ["plan", "apply"] {
        let said = cluster.meridian(&[command, directory]).stdout;
        assert!(
            said.contains("list blocked of") && said.contains("version 2") && !said.contains(WARNING),
            "{said}"
        );
    }
}

#[test]
fn id_list_commands_apply_all_or_nothing() {
    let cluster = shared();
    let at = cluster.environment("lists");
    let run = |verb: &str, more: &[&str]| cluster.meridian(&[&["list", verb, &at, "Beta"], more].concat());
    let with = |verb: &str, ids: &str, more: &[&str]| -> CommandOutput {
        run(verb, &[&[file(ids).path().to_str().unwrap()], more].concat())
    };
    with("remove", "a", &[]).fails(3, &["list Beta of", "does not exist", "meridian list show"]);
    let request = ["--request-id", "67e55044-10b1-426f-9247-bb680e5f1157", "--message", "wave 1"];
    for _ in 0..2 {
        let said = with("add", "\u{feff}a\r\nb\r\nc\r\n", &request).ok();
        assert_eq!(said, format!("created list Beta of {at}: 3 added, 0 removed, 3 in the list\n"));
    }
    with("add", "d\ne,f\n", &[]).fails(5, &["line 2 is not an id", "nothing was changed"]);
    with("remove", "a\nb", &[]).fails(5, &["removes 2 of the 3 ids", "--accept removed"]);
    with("set", "a", &["--over", "Beta"]).fails(5, &["removes 2 of the 3 ids"]);
    for verb in ["add", "remove", "set"] {
        with(verb, "user_id\n", &[]).fails(5, &["has no ids below its heading"]);
    }
    with("add", "id,user_id\n1,a", &[]).fails(5, &["both the columns", "--column NAME"]);
    with("add", "id,user_id\n1,a", &["--column", "user_id"]).says(&["0 added"]);
    run("delete", &[]).fails(5, &["--accept removed"]);
    assert_eq!(run("check", &["a", "d"]).ok(), "ID  LISTED\na   yes\nd   no\n");

    assert!(with("set", "b\nc\nd", &["--over", "Beta"]).ok().contains("1 added, 1 removed, 3 in"));
    let replaced = with("set", "d\nz", &["--accept", "removed", "--output", "json"]).json();
    assert_eq!(["added", "removed", "ids"].map(|field| replaced[field].clone()), [1, 2, 2]);
    let show = || cluster.meridian(&["list", "show", &at, "--output", "json"]).json();
    assert_eq!(show()["lists"][0]["ids"], 2);
    with("set", "", &["--accept", "removed"]).says(&["0 in the list"]);
    run("delete", &["--accept", "removed"]).ok();
    assert_eq!(show(), json!({ "lists": [] }));

    let audit = || cluster.meridian(&["audit", "tail", "--project", "lists", "--output", "json"]).ok();
    until("the deletion is audited", || audit().contains("delete-id-list"));
    assert!(audit().contains("3 added, 0 removed, 3 in the list; Beta; wave 1"), "{}", audit());
}

#[test]
fn id_list_export_that_matches_no_user_is_shown() {
    const WARNING: &str = r#"line 1 and 1 more: "1001.0" is read with its decimal places"#;
    let (cluster, configs) = (shared(), tempfile::tempdir().unwrap());
    let (at, directory) = (cluster.environment("exports"), configs.path().to_str().unwrap());
    let export = format!("{directory}/{at}.lists/beta.txt");
    fs::create_dir_all(format!("{directory}/{at}.lists")).unwrap();
    fs::write(&export, "1001.0\n1002.0\n").unwrap();
    let run = |verb: &str, path: &str, more: &[&str]| {
        cluster.meridian(&[&["list", verb, &at, "beta", path], more].concat())
    };
    let added = run("add", file("1001\n1002\n").path().to_str().unwrap(), &[]);
    assert!(added.stderr.ends_with(": first \"1001\", last \"1002\"\n"), "{added:?}");

    run("set", &export, &["--over", "beta"]).fails(5, &[WARNING, "--accept removed"]);
    let removed = run("remove", &export, &["--output", "json"]).json();
    assert_eq!([&removed["first_id"], &removed["last_id"]], ["1001.0", "1002.0"]);
    let rules = removed["warnings"].as_array().unwrap().iter().map(|warning| &warning["rule"]);
    assert_eq!(rules.collect::<Vec<_>>(), ["id-list/none-removed", "id-list/doubtful-id"]);
    for command in ["plan", "apply"] {
        let said = cluster.meridian(&[command, directory, "--accept", "removed", "--over", "beta"]);
        assert!(format!("{}{}", said.stdout, said.stderr).contains(WARNING), "{said:?}");
    }
}

#[test]
fn id_list_in_directory_is_planned_applied_and_watched() {
    let (cluster, configs) = (ManualCluster::new(1).start(), tempfile::tempdir().unwrap());
    let (directory, lists) = (configs.path().to_str().unwrap(), configs.path().join("shop/live.lists"));
    fs::create_dir_all(&lists).unwrap();
    let write = |name: &str, ids: &str| fs::write(lists.join(name), ids).unwrap();
    let differs = |line: &[&str]| {
        let ran = cluster.meridian(line);
        assert_eq!(ran.code, 2, "{ran:?}");
        ran.stdout
    };
    let plan = || differs(&["plan", directory, "--output", "json"]);
    let apply = |plan: &str| cluster.meridian(&["apply", "--plan", file(plan).path().to_str().unwrap()]);
    write("alpha.txt", "");
    write("beta.txt", "a\nb\nc");
    assert!(differs(&["plan", directory]).contains("list beta of shop/live: new, 3 to add\n2 to change"));
    let first = plan();
    assert_eq!(apply(&first).ok().matches("created list").count(), 2);
    assert_eq!(apply(&first).ok(), "");
    assert_eq!(cluster.meridian(&["drift", directory]).ok(), "0 changed, 2 as they should be\n");

    write("beta.txt", "c\nb\na\nd");
    let second = plan();
    let planned: Value = serde_json::from_str(&second).unwrap();
    assert_eq!(planned["lists"][0]["added_hashes"], "18ac3e7343f0", "only the hash of d");
    change(&cluster, "add", "x");
    apply(&second).fails(4, &["list beta of shop/live has changed since the plan"]);
    assert!(differs(&["drift", directory]).contains("list beta of shop/live: 1 to add, 1 of 4 to remove"));

    write("alpha.txt", "a");
    for (ids, cause) in [("a\n=======", "beta.txt: line 2"), ("a", "--accept removed")] {
        write("beta.txt", ids);
        cluster.meridian(&["apply", directory, "--over", "beta"]).fails(5, &[cause]);
    }
    let said = cluster.meridian(&["apply", directory, "--over", "beta", "--accept", "removal"]).ok();
    assert!(said.contains("alpha of shop/live: 1 added") && said.contains("3 removed, 1 in"), "{said}");
}
