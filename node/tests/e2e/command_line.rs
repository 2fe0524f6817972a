//! The command line explains itself: its help, its variables, and the advice after a mistake.

use crate::support::{CommandOutput, ManualCluster, Process, file, meridian, meridian_with};

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// The first text in backticks that has this beginning, without the program's name.
fn advice<'a>(message: &'a str, beginning: &str) -> &'a str {
    let advice = message.split('`').find(|part| part.starts_with(beginning));
    advice
        .unwrap_or_else(|| panic!("{beginning:?} is not advised: {message}"))
        .trim_start_matches("meridian ")
}

/// The names of the commands under this heading.
fn commands_under<'a>(help: &'a str, heading: &str) -> Vec<&'a str> {
    let group = help.split_once(heading).unwrap_or_else(|| panic!("{heading:?} is not in: {help}")).1;
    let lines = group.lines().take_while(|line| !line.is_empty());
    lines.filter(|line| !line.starts_with("   ")).map(|line| words(line)[0]).collect()
}

#[test]
fn short_help_has_the_daily_commands_on_one_screen() {
    let help = meridian_with(&[("COLUMNS", "80")], &["-h"]).ok();
    let daily = commands_under(&help, "Daily commands:\n");
    assert_eq!((daily[0], daily.len()), ("dev", 12), "{help}");
    assert!(help.lines().count() <= 45 && help.contains("meridian --help"), "{help}");
    meridian(&[]).fails(2, &["Daily commands:"]);
    meridian(&["publish", "-h"]).says(&["--format", "--endpoints"]);
}

#[test]
fn long_help_has_all_commands() {
    for line in ["--help", "help"] {
        let help = meridian(&[line]).ok();
        assert_eq!(commands_under(&help, "Start here:\n")[..3], ["dev", "publish", "flag"]);
        assert_eq!(
            commands_under(&help, "Backup and recovery:\n"),
            ["backup", "restore", "recover", "reconcile"]
        );
    }
    assert_eq!(meridian(&["version"]).ok(), meridian(&["--version"]).ok());
}

#[test]
fn connection_options_are_listed_in_one_place_and_accepted_everywhere() {
    let lists_and_refers = |command: &str| {
        let help = meridian(&words(&format!("{command} --help"))).ok();
        (help.contains("--server-name"), help.contains("Connection options such as"))
    };
    for command in ["", "context set"] {
        assert_eq!(lists_and_refers(command), (true, false), "{command}");
    }
    for command in ["publish", "member add", "backup", "doctor", "agent", "init"] {
        assert_eq!(lists_and_refers(command), (false, true), "{command}");
    }
    for command in ["serve", "completions", "cert renew", "backup verify", "member"] {
        assert_eq!(lists_and_refers(command), (false, false), "{command}");
    }
    meridian(&words("--endpoints a:1 token --deadline 1s -o json")).json();
    meridian_with(&[("MERIDIAN_ENDPOINTS", "nonsense"), ("MERIDIAN_DEADLINE", "soon")], &["token"]).ok();
}

#[test]
fn empty_variables_and_stray_commas_are_harmless() {
    let cluster = ManualCluster::seeded(1, "1");
    let interface = meridian(&["interface"]).ok();
    let of_lists = |line: &&str| line.contains(" list from ");
    let names = interface.lines().filter(|line| !of_lists(line)).flat_map(words);
    let mut variables =
        names.filter(|word| word.starts_with("MERIDIAN_")).map(|name| (name, "")).collect::<Vec<_>>();
    assert!(
        variables.contains(&("MERIDIAN_OUTPUT", "")) && variables.contains(&("MERIDIAN_LISTEN__GRPC", ""))
    );
    let check = ["check-config", cluster.nodes[0].config.to_str().unwrap()];
    assert_eq!(meridian_with(&variables, &check).ok(), meridian(&check).ok());

    let endpoints = format!(",{0}, {0},", cluster.endpoints());
    variables
        .extend([("MERIDIAN_ENDPOINTS", &*endpoints), ("MERIDIAN_TOKEN", crate::support::OPERATOR_TOKEN)]);
    assert_eq!(meridian_with(&variables, &["get", "shop/live"]).ok(), "1");
    assert_eq!(cluster.meridian(&["get", "shop/live", "--endpoints", &endpoints]).ok(), "1");
    cluster.meridian(&words("placement set r1,")).ok();
    // An empty list would mean the whole cluster.
    cluster.meridian(&words("operator create ci --role admin --project ,")).fails(2, &["a name is missing"]);
}

#[test]
fn advice_leads_from_an_empty_cluster_to_a_rollback() {
    let cluster = ManualCluster::new(1).start();
    let run = |line: &str| -> CommandOutput { cluster.meridian(&words(line)) };
    let (first, second) = (file("1"), file("2"));
    let without_format = format!("publish shop/live {}", first.path().display());
    let publish = format!("{without_format} --format json -m first");
    let refusal = run(&publish).fails(3, &[]);
    let create_environment = advice(&refusal, "meridian env create");
    run(advice(&run(create_environment).fails(3, &[]), "meridian project create")).ok();
    run(create_environment).ok();
    run(&without_format).fails(2, &["--format with one of json, statsig, flagd"]);
    run(&publish).ok();
    run("env list shop").says(&["shop", "live"]);
    run("env list blog").fails(3, &["project blog"]);
    run("history shop/live").says(&[" UTC ", "first"]);

    run(&format!("publish shop/live {} --format json", second.path().display())).ok();
    let reader = run("operator create ann --role reader").ok();
    let refusal = run(&format!("rollback shop/live --token {reader}")).fails(6, &[]);
    assert!(!refusal.contains("publisher of the whole cluster"), "{refusal}");
    let create =
        advice(&refusal, "meridian operator create").replace("NAME", "ann").replace("ROLE", "publisher");
    let publisher = run(&format!("{create} --project shop")).ok();
    let mistake = run("rollback shop/live 1").fails(2, &[]);
    run(&format!("rollback shop/live {} --token {publisher}", advice(&mistake, "--to"))).ok();
    assert_eq!(run("get shop/live").ok(), "1");

    let mistake = run("undrain r1").fails(2, &[]);
    run(&format!("undrain {}", advice(&mistake, "--region"))).ok();
    run("diff shop/live new.json").fails(2, &["`meridian get PROJECT/ENV | diff - new.json`"]);
    run("serve node.toml").fails(2, &["`--config node.toml`"]);
    run("check-config --config node.toml").fails(2, &["`meridian check-config FILE`"]);
}

#[test]
fn slow_backup_tells_its_step() {
    let mut verify = Process::start(["backup", "verify", "-"]);
    verify.wait_says("reading the backup");
    verify.close_stdin();
    assert_eq!(verify.finish().0, 1);
}

#[test]
fn cert_renew_keeps_the_authority() {
    let directory = tempfile::tempdir().unwrap();
    let options = format!("--dir {} --cluster-id shop --node 1=localhost,", directory.path().display());
    let made = meridian(&words(&format!("cert create {options} -o json"))).json();
    let read = |file: &serde_json::Value| std::fs::read(file.as_str().unwrap()).unwrap();
    let files = || [read(&made["ca_file"]), read(&made["nodes"][0]["tls"]["certificate_file"])];
    let [authority, certificate] = files();
    meridian(&words(&format!("cert renew {options}"))).ok();
    assert!(files()[0] == authority && files()[1] != certificate);
}

#[test]
fn serve_says_once_that_it_is_unoptimised() {
    let mut cluster = ManualCluster::new(1).start();
    cluster.nodes[0].wait_says("ready to serve");
    let log = cluster.nodes[0].kill_and_read();
    let is_unoptimised = env!("MERIDIAN_OPT_LEVEL") == "0";
    assert_eq!(log.matches("not for production").count(), usize::from(is_unoptimised), "{log}");
}
