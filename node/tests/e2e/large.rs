//! Documents above 4,190,000 bytes, and the headroom that switches and rollbacks have above the bounds.

use std::fs;

use super::support::{
    CommandOutput, ManualCluster, Node, OPERATOR_TOKEN, file, http_get_with, meridian, meridian_with,
    patient_client, shared, until,
};

const CONFIG: &str = "/v1/projects/shop/environments/live/config";
const ORDINARY_BYTES: usize = 4_190_000;

/// A document of this length with the switch `cart`. `noise_bytes` of it hardly compress.
fn document(price: u32, bytes: usize, noise_bytes: usize) -> String {
    let mut random = fastrand::Rng::with_seed(1);
    let noise = std::iter::repeat_with(|| random.alphanumeric()).take(noise_bytes).collect::<String>();
    let head = format!(r#"{{"cart":{{"enabled":true}},"price":{price},"text":"{noise}"#);
    format!(r#"{head}{}"}}"#, "x".repeat(bytes - head.len() - 2))
}

fn switched(document: &str) -> String {
    document.replacen("true", "false", 1)
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn wait_serves(node: &Node, key: &str, document: &str) {
    let get =
        || http_get_with(&node.listen.http.to_string(), CONFIG, &[&format!("authorization: Bearer {key}")]);
    until("the node serves the document", || get().is_some_and(|(_, body)| body == document));
}

#[tokio::test(flavor = "multi_thread")]
async fn large_document_passes_git_rollout_edge_agent_client_and_backup() {
    // It exceeds the former limits of a client's message, and compressed that of a message to an edge.
    let [first, second] = [1, 2].map(|price| document(price, 17_000_000, 5_800_000));
    let mut cluster = ManualCluster::seeded(1, "{}");
    let run = |line: &str| cluster.meridian(&words(line));
    let key = run("key create shop/live").ok().trim().to_owned();
    let mut edge =
        cluster.edge(0, &cluster.endpoints(), run("operator create edges --role edge").ok().trim());
    let mut agent = cluster.agent(1, &cluster.endpoints(), &key);
    edge.start_ready();
    agent.start_ready();
    let files = tempfile::tempdir().unwrap();
    let [configs, backup, cache] = ["configs", "backup", "cache"].map(|name| files.path().join(name));
    fs::create_dir_all(configs.join("shop")).unwrap();
    fs::write(configs.join("shop/live.json"), &first).unwrap();
    let apply = format!("apply {}", configs.display());

    run(&apply).fails(5, &["4190000 bytes", "`meridian env set shop/live --large-documents on`"]);
    run("env set shop/live --large-documents on").says(&["25 MB"]);
    run(&apply).ok();
    run("rollout policy set default --stages r1 --bake 1h --guard watch").ok();
    cluster.publish(&second).ok();
    run("flag disable shop/live cart --now --reason test").ok();
    wait_serves(&edge, &key, &switched(&second));
    wait_serves(&agent, &key, &switched(&second));
    run("rollout abort shop/live --reason test").ok();
    let settled = switched(&first);
    wait_serves(&edge, &key, &settled);
    wait_serves(&agent, &key, &settled);

    let client = patient_client(agent.listen.grpc, Some(&key));
    let (subscription, _) = client.subscribe("", "").cache_file(&cache).init().await;
    until("the client has written its cache", || cache.exists());
    drop(subscription);
    run(&format!("backup {}", backup.display())).ok();

    // Each of them starts from its own disk.
    cluster.nodes[0].kill();
    for node in [&mut edge, &mut agent] {
        node.kill();
        node.start_ready();
        wait_serves(node, &key, &settled);
        node.kill();
    }
    let (cached, _) = client.subscribe("", "").cache_file(&cache).init().await;
    assert!(
        cached.current().config().is_some_and(|config| config.document == settled),
        "{:?}",
        cached.status()
    );

    let mut restored = ManualCluster::new(1);
    let node = &mut restored.nodes[0];
    meridian(&["restore", backup.to_str().unwrap(), "--config", node.config.to_str().unwrap()]).ok();
    node.start_ready();
    wait_serves(node, &key, &settled);
    let endpoint = node.listen.grpc.to_string();
    let variables = [("MERIDIAN_ENDPOINTS", &*endpoint), ("MERIDIAN_TOKEN", OPERATOR_TOKEN)];
    assert!(meridian_with(&variables, &words("get shop/live --version 2")).ok().trim_end() == first);
}

/// Runs a line in which `ENV` is the environment, and `FILE` has this content.
fn run_in(environment: &str, line: &str, content: &str) -> CommandOutput {
    let file = file(content);
    shared()
        .meridian(&words(&line.replace("ENV", environment).replace("FILE", file.path().to_str().unwrap())))
}

#[test]
fn full_document_takes_switch_rollback_and_removal_but_no_addition() {
    let environment = shared().environment("full-document");
    let run = |line: &str, content: &str| run_in(&environment, line, content);
    run("publish ENV FILE --format json", &document(1, ORDINARY_BYTES, 0)).ok();
    let switch = run("flag disable ENV cart --now --reason test", "");
    assert!(switch.code == 0 && format!("{switch:?}").contains("has 4190001 bytes"), "{switch:?}");
    run("object set ENV FILE", r#"{"entry/title":1}"#).fails(5, &["--large-documents on"]);
    run("object set ENV FILE", r#"{"entry/price":2}"#).ok();
    run("object delete ENV price", "").ok();
    run("rollback ENV --to 2", "").ok();
    assert_eq!(shared().version(&environment), 5);
}

#[test]
fn bounds_of_large_documents_name_the_way_out() {
    let environment = shared().environment("large-bounds");
    let run = |line: &str, content: &str| run_in(&environment, line, content);
    let publish = |document: String| run("publish ENV FILE --format json", &document);
    run("env set ENV --large-documents on", "").ok();
    publish(document(1, 25_000_001, 0)).fails(5, &["25000000 bytes", "indentation", "split it"]);
    publish(document(1, 11_000_000, 10_900_000)).fails(5, &["compresses to", "7340032 bytes", "ID lists"]);
    publish(document(1, 25_000_000, 0)).ok();

    // The setting never stands in the way of a kill switch, but it stops the return of a large document.
    run("env set ENV --large-documents off", "").ok();
    run("flag disable ENV cart --now --reason test", "").ok();
    publish(switched(&document(1, 100, 0))).ok();
    run("rollback ENV --to 2", "").fails(5, &["25000001 bytes", "--large-documents on"]);
    run("env set ENV --large-documents on", "").ok();
    run("rollback ENV --to 2", "").ok();
}

#[test]
fn refusal_for_size_is_told_once_and_its_advice_works() {
    let files = tempfile::tempdir().unwrap();
    fs::create_dir(files.path().join("large-new")).unwrap();
    let large = document(1, ORDINARY_BYTES + 1, 0);
    fs::write(files.path().join("large-new/live.json"), &large).unwrap();
    let apply = || shared().meridian(&words(&format!("apply {}", files.path().display())));
    let refusal = apply().fails(5, &["`meridian project create large-new`"]);
    for command in refusal.split('`').filter_map(|part| part.strip_prefix("meridian ")) {
        shared().meridian(&words(command)).ok();
    }
    apply().ok();

    let refusal =
        run_in(&shared().environment("large-once"), "publish ENV FILE --format json", &large).fails(5, &[]);
    assert_eq!(refusal.matches("bytes at most").count(), 1, "{refusal}");
    assert!(!refusal.contains("correct the document"), "{refusal}");
}
