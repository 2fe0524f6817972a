#![allow(clippy::unwrap_used)]

use clap::FromArgMatches as _;
use meridian_serve::config::Config;
use serde_json::Value;

use super::*;

pub(super) const THREE: &str =
    "--node 1=us-east/a@10.0.0.1 --node 2=eu-west/a@two.example --node 3=ap-south/a@[2001:db8::3]:7500";

/// Runs `meridian init` for cluster `shop` with these arguments.
pub(super) fn init(directory: &Path, words: &str) -> anyhow::Result<Value> {
    run_line(&format!("init {} --cluster-id shop {words}", directory.display()))
}

pub(super) fn run_line(line: &str) -> anyhow::Result<Value> {
    let command = Global::augment_args(Init::augment_args(clap::Command::new("init")));
    let matches = command.try_get_matches_from(line.split(' ').chain(["--output=json"])).unwrap();
    let args = Init::from_arg_matches(&matches).unwrap();
    let output = if args.add.is_some() {
        futures::FutureExt::now_or_never(run(Global::from_arg_matches(&matches).unwrap(), args)).unwrap()?
    } else {
        // Without the context, which would go into the user's home directory.
        view::json(&found(args)?, &Ok(()))
    };
    Ok(serde_json::from_str(&output).unwrap())
}

fn config(output: &Value, index: usize) -> Config {
    config::load(Sources::of_file(output["nodes"][index]["config"].as_str().unwrap())).unwrap().config
}

fn text_of(output: &Value, index: usize) -> String {
    fs::read_to_string(output["nodes"][index]["config"].as_str().unwrap()).unwrap()
}

#[test]
fn init_with_three_regions_has_no_warnings() {
    let parent = tempfile::tempdir().unwrap();
    let output = init(&parent.path().join("new/cluster"), THREE).unwrap();
    assert_eq!(output["warnings"], Value::Array(Vec::new()));
    assert_eq!(
        output["endpoints"],
        serde_json::json!([
            "https://10.0.0.1:7400",
            "https://two.example:7400",
            "https://[2001:db8::3]:7500"
        ])
    );
    for (region, endpoints) in output["agents"].as_object().unwrap() {
        let endpoints = endpoints.as_str().unwrap();
        assert!(endpoints.starts_with(&format!("{region}=https://")) && endpoints.matches('=').count() == 3);
    }
    let third = config(&output, 2);
    assert_eq!((third.node_id, third.region.as_str(), third.insecure), (3, "ap-south", false));
    assert_eq!(
        third.listen.by_key().into_iter().map(|(_, address)| address.to_string()).collect::<Vec<_>>(),
        ["[::]:7500", "[::]:7501", "[::]:7502", "[::]:7503"]
    );
    assert_eq!(third.data_dir, Path::new(DATA_DIR));
    assert_eq!(
        third.founders.values().map(|it| it.peer.to_string()).collect::<Vec<_>>(),
        ["10.0.0.1:7401", "two.example:7401", "[2001:db8::3]:7501"]
    );
    assert_eq!(config(&output, 0).listen.grpc.to_string(), "0.0.0.0:7400");
    assert_eq!(config(&output, 1).listen.grpc.to_string(), "[::]:7400");
    let token = output["operator_token"].as_str().unwrap();
    assert_eq!(hex::encode(third.operator_token_hashes[0]), token::hash(token));
    assert!((0..3).all(|index| !text_of(&output, index).contains(token)));
    assert_eq!(output["join_token"], Value::Null);
}

#[test]
fn init_node_directory_loads_after_move() {
    let parent = tempfile::tempdir().unwrap();
    let output =
        init(&parent.path().join("cluster"), &format!("{THREE} --client-certificates required")).unwrap();
    let elsewhere = parent.path().join("etc");
    fs::rename(parent.path().join("cluster/node-2"), &elsewhere).unwrap();
    config::load(Sources::of_file(elsewhere.join(NODE_FILE))).unwrap();
    assert!(!text_of(&output, 0).contains(parent.path().to_str().unwrap()));
}

#[test]
fn init_options_reach_every_config() {
    let parent = tempfile::tempdir().unwrap();
    let words = format!("{THREE} --data-dir /srv/m --profile wan --join-token --no-tls");
    let output = init(&parent.path().join("cluster"), &words).unwrap();
    let join_token = output["join_token"].as_str().unwrap();
    for index in 0..3 {
        let config = config(&output, index);
        assert!(config.insecure && config.tls.is_none() && config.peer_tls.is_none());
        assert_eq!(config.data_dir, Path::new("/srv/m"));
        assert_eq!(config.timing, meridian_replication::Profile::Wan.timing());
        assert_eq!(hex::encode(config.join.token_sha256[0]), token::hash(join_token));
    }
    assert!(
        output["warnings"].as_array().unwrap().iter().any(|it| it.as_str().unwrap().contains("insecure"))
    );
    assert_eq!((&output["ca_file"], &output["endpoints"][0]), (&Value::Null, &"http://10.0.0.1:7400".into()));
}

#[test]
fn init_with_own_certificates_writes_only_configs() {
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("cluster");
    let output = init(&directory, &format!("{THREE} --own-certificates")).unwrap();
    let names = |path: &Path| -> Vec<_> {
        let mut names: Vec<_> = fs::read_dir(path).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        names
    };
    assert_eq!(names(&directory), ["node-1", "node-2", "node-3", "operator-token", "values.yaml"]);
    assert_eq!(names(&directory.join("node-1")), ["node.toml"]);
    assert!(text_of(&output, 0).contains("certificate_file = \"peer.pem\""));
}

#[test]
fn init_reports_each_config_warning_once() {
    let warned = |words: &str, part: &str| {
        let parent = tempfile::tempdir().unwrap();
        let output = init(&parent.path().join("cluster"), words).unwrap();
        let warnings: Vec<_> =
            output["warnings"].as_array().unwrap().iter().map(|it| it.as_str().unwrap()).collect();
        assert_eq!(
            warnings.iter().filter(|warning| warning.contains(part)).count(),
            1,
            "{part:?}: {warnings:?}"
        );
    };
    warned("--node 1=a/a@10.0.0.1", "one initial member");
    warned("--node 1=a/a@10.0.0.1 --node 2=b/a@10.0.0.2", "even number");
    warned(
        "--node 1=a/a@10.0.0.1 --node 2=a/b@10.0.0.2 --node 3=b/a@10.0.0.3",
        "region a holds 2 of 3 votes",
    );
}

#[test]
fn init_with_conflicting_nodes_leaves_no_files() {
    let parent = tempfile::tempdir().unwrap();
    let refused = |words: &str, part: &str| {
        let error = init(&parent.path().join("cluster"), words).unwrap_err().to_string();
        assert!(error.contains(part), "{part:?} is not told: {error}");
        assert_eq!(fs::read_dir(parent.path()).unwrap().count(), 0, "{part}: something was left");
    };
    refused("--node 1=a/a@127.0.0.1 --node 2=b/a@localhost:7403", "nodes 1 and 2 want the same ports");
    refused("--node 1=a/a@10.0.0.1 --node 2=b/a@10.0.0.1", "nodes 1 and 2 want the same ports");
    refused("--node 1=a/a@127.0.0.1 --node 2=b/a@10.0.0.1", "node 1 is on loopback");
    refused("--node 1=a/a@10.0.0.1 --node 1=b/a@10.0.0.2", "id of founders[0] too");
}

#[test]
fn init_removes_keys_when_rename_fails() {
    let (parent, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    // A symlink stands in for a mount point: it is empty, and a rename cannot replace it.
    let link = parent.path().join("cluster");
    std::os::unix::fs::symlink(elsewhere.path(), &link).unwrap();
    assert!(init(&link, THREE).unwrap_err().to_string().starts_with("cannot use"));
    let left: Vec<_> = fs::read_dir(parent.path()).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert_eq!(left, [link]);
}

#[test]
fn init_never_overwrites_files() {
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("cluster");
    fs::create_dir(&directory).unwrap();
    init(&directory, THREE).unwrap();
    let before = fs::read(directory.join("ca.pem")).unwrap();
    assert!(init(&directory, THREE).unwrap_err().to_string().contains("exists and is not empty"));
    assert_eq!(fs::read(directory.join("ca.pem")).unwrap(), before);
    let file = parent.path().join("file");
    fs::write(&file, "mine").unwrap();
    assert!(init(&file, THREE).unwrap_err().to_string().contains("exists and is not empty"));
}

#[test]
fn site_parses_valid_and_refuses_invalid_text() {
    let check = |text: &str, expected: Result<(&str, &str), &str>| match (text.parse::<Site>(), expected) {
        (Ok(site), Ok((grpc, listen))) => {
            assert_eq!((site.grpc().as_str(), site.listen().grpc.to_string().as_str()), (grpc, listen));
        }
        (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{text:?}: {error}"),
        (parsed, _) => panic!("{text:?} gives {parsed:?}"),
    };
    check("1=r/z@10.0.0.1", Ok(("10.0.0.1:7400", "0.0.0.0:7400")));
    check("1=r/z@Node.Example:9000", Ok(("node.example:9000", "[::]:9000")));
    check("1=r/z@[::1]:9000", Ok(("[::1]:9000", "[::1]:9000")));
    check("1=r/z@localhost", Ok(("localhost:7400", "127.0.0.1:7400")));
    check("1=r/z@127.0.0.2:65532", Ok(("127.0.0.2:65532", "127.0.0.2:65532")));
    for text in ["", "1", "1=r@h", "1=r/z", "r/z@h"] {
        check(text, Err("write ID=REGION/ZONE@HOST"));
    }
    check("0=r/z@h", Err("not a node id"));
    check("1=R/z@h", Err("is not a name"));
    for host in ["0.0.0.0", "[::]", "::1", "a b", "", "[10.0.0.1]", "10.0.0.256:1:2"] {
        check(&format!("1=r/z@{host}"), Err(" is "));
    }
    for port in ["0", "65533", "x", "-1"] {
        check(&format!("1=r/z@h:{port}"), Err("not a base port"));
    }
}
