//! An imported secret never reads more than at its vendor without a warning, and the warning's commands mend that.

use serde_json::json;

use crate::support::{command, file, http_get_with, patience, shared};

/// Creates `PROJECT/live` with Unleash's projects `web` and `finance`, from its environment `production`.
fn mirrored(project: &str) -> String {
    let environment = shared().environment(project);
    let feature = |name, project| json!({ "name": name, "project": project, "enabled": true, "strategies": [{ "name": "default" }] });
    let features = [feature("banner", "web"), feature("payout-limits", "finance")];
    let document = json!({ "version": 2, "features": features, "query": { "environment": "production" } });
    shared().publish(&environment, "unleash", document.to_string(), &[]).ok();
    environment
}

/// Runs a command with the secret on stdin, as Windows saves it. Returns stderr.
fn with_secret(line: &str, secret: &str) -> String {
    let saved = file(format!("\u{feff}{secret} \r\n"));
    let variables = [("MERIDIAN_ENDPOINTS", shared().solo()), ("MERIDIAN_TOKEN", &shared().operator_token)];
    let output = command()
        .args(line.split(' '))
        .envs(variables)
        .envs(patience())
        .stdin(saved.reopen().unwrap())
        .output()
        .unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success() && !said.contains(secret), "{line}: {said}");
    said
}

fn browser_gets(secret: &str) -> String {
    http_get_with(&shared().http["solo"], "/api/frontend", &[&format!("authorization: {secret}")]).unwrap().1
}

#[test]
fn repeated_import_succeeds_only_for_an_identical_key() {
    let (own, other) = (mirrored("import-repeated"), mirrored("import-elsewhere"));
    let import = |environment: &str, options: &str| {
        let line =
            format!("key create {environment} --import secret-that-is-imported-twice -o json {options}");
        shared().meridian(&line.split(' ').collect::<Vec<_>>())
    };
    let options = "--label web --target web --expires 90d --job";
    assert_eq!(import(&own, options).json(), import(&own, options).json());

    import(&other, options).fails(1, &["already in use"]);
    for (given, instead) in [
        ("--label web", "--label ios"),
        ("--target web", "--target finance"),
        ("--target web ", ""),
        ("--expires 90d ", ""),
        ("--job", "--public"),
        ("--job", "--job --no-history"),
    ] {
        import(&own, &options.replace(given, instead)).fails(1, &["already in use"]);
    }
}

#[test]
fn token_of_one_project_is_bound_by_the_commands_of_its_warning() {
    let environment = mirrored("import-bound");
    let secret = "web:production.0123456789abcdef-bound";
    let warning = with_secret(&format!("key create {environment} --public --import -"), secret);
    assert!(browser_gets(secret).contains("payout-limits"));

    for advised in warning.split('`').nth(1).unwrap().trim_end_matches(" < FILE").split(" && ") {
        assert_eq!(with_secret(advised.strip_prefix("meridian ").unwrap(), secret), "");
    }
    let flags = browser_gets(secret);
    assert!(flags.contains("banner") && !flags.contains("payout-limits"), "{flags}");

    let keys = shared().meridian(&["key", "list", &environment, "--output", "json"]).json();
    let rotate = format!("key rotate {} --import -", keys["keys"][0]["id"].as_str().unwrap());
    let warning = with_secret(&rotate, "finance:production.0123456789abcdef-bound");
    assert!(warning.contains("--public --target finance"), "{warning}");
}

#[test]
fn only_a_wider_right_or_a_likely_mistake_gets_a_warning() {
    let environment = mirrored("import-warned");
    for (number, (start, options, warning)) in [
        ("*:production.", "", None),
        ("[]:production.", " --target web", None),
        ("[]:production.", "", Some("only some projects")),
        ("web:production.", " --target web --target finance", Some("only the project web")),
        ("*:development.", " --output json", Some("has the flags of production")),
        ("web:development.", "", Some("import-warned/ENV --target web")),
        ("TOKEN=*:production.", "", Some("NAME=VALUE")),
    ]
    .into_iter()
    .enumerate()
    {
        let secret = format!("{start}0123456789abcdef-warned-{number}");
        let said = with_secret(&format!("key create {environment} --import -{options}"), &secret);
        assert!(warning.map_or(said.is_empty(), |warning| said.contains(warning)), "{secret}: {said}");
    }
    let add = "mirror add import-warned/other --from unleash --key-file /dev/stdin --import-key";
    assert!(with_secret(add, "web:production.0123456789abcdef-mirror").contains("--target web"));
    let add = format!("mirror add {environment} --from unleash --key-file /dev/stdin --import-key");
    let said = with_secret(&add, "*:development.0123456789abcdef-mirror");
    assert!(said.contains("has the flags of production"), "{said}");

    let path = "tokens/import-warned.key";
    let said = shared().meridian(&["key", "create", &environment, "--public", "--import", path]).stderr;
    assert!(said.contains("path of a file") && said.contains("--import - < FILE"), "{said}");
    assert!(browser_gets(path).contains("banner"), "the option stays literal");
}
