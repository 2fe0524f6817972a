//! An imported secret never reads more than at its vendor, by any way of importing it.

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

/// Runs a command with the secret on stdin, as Windows saves it. Returns stderr, as the error if the command fails.
fn with_secret(line: &str, secret: &str) -> Result<String, String> {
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
    assert!(!said.contains(secret), "{line}: {said}");
    if output.status.success() { Ok(said) } else { Err(said) }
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
        ("--job", "--job --history"),
    ] {
        import(&own, &options.replace(given, instead)).fails(1, &["already in use"]);
    }
}

fn server_gets(secret: &str) -> (u16, String) {
    http_get_with(&shared().http["solo"], "/api/client/features", &[&format!("authorization: {secret}")])
        .unwrap()
}

#[test]
fn token_of_one_project_reads_only_that_project() {
    let environment = mirrored("import-bound");
    let secret = "web:production.0123456789abcdef-bound";
    let refusal = with_secret(&format!("key create {environment} --import -"), secret).unwrap_err();
    let advised =
        refusal.split('`').nth(1).unwrap().trim_start_matches("meridian ").trim_end_matches(" < FILE");
    for _ in 0..2 {
        assert!(with_secret(advised, secret).unwrap().contains("only the project web"));
    }
    let flags = browser_gets(secret);
    assert!(flags.contains("banner") && !flags.contains("payout-limits"), "{flags}");
    assert_eq!(server_gets(secret).0, 403);

    let keys = shared().meridian(&["key", "list", &environment, "--output", "json"]).json();
    let rotate = format!("key rotate {} --import -", keys["keys"][0]["id"].as_str().unwrap());
    assert!(
        with_secret(&rotate, "finance:production.0123456789abcdef-bound").unwrap_err().contains("reads less")
    );
    with_secret(&rotate, "web:production.0123456789abcdef-rotated").unwrap();

    let source = "web:production.0123456789abcdef-mirror";
    with_secret(
        &format!("mirror add {environment} --from unleash --key-file /dev/stdin --import-key"),
        source,
    )
    .unwrap();
    let (status, flags) = server_gets(source);
    assert!(status == 200 && flags.contains("banner") && !flags.contains("payout-limits"), "{flags}");
}

#[test]
fn wider_right_is_refused_and_a_likely_mistake_gets_a_warning() {
    let environment = mirrored("import-warned");
    for (number, (start, options, expected)) in [
        ("*:production.", " --server", Ok("")),
        ("*:production.", " --job", Ok("")),
        ("[]:production.", " --server --target web", Ok("")),
        ("[]:production.", " --server", Err("only some projects")),
        ("web:production.", " --server --target web --target finance", Err("only the project web")),
        ("*:development.", " --server", Err("has the flags of production")),
        ("client-", "", Ok("it is public")),
        ("client-", " --target web --job --no-history", Ok("every user")),
        ("client-", " --job", Err("client key of Statsig")),
        ("client-", " --history", Err("client key of Statsig")),
        ("TOKEN=*:production.", "", Ok("NAME=VALUE")),
    ]
    .into_iter()
    .enumerate()
    {
        let secret = format!("{start}0123456789abcdef-warned-{number}");
        match (with_secret(&format!("key create {environment} --import -{options}"), &secret), expected) {
            (Ok(said), Ok("")) => assert_eq!(said, "", "{secret}"),
            (Ok(said), Ok(part)) | (Err(said), Err(part)) => assert!(said.contains(part), "{secret}: {said}"),
            (result, _) => panic!("{secret}{options}: {result:?}"),
        }
    }
    assert_eq!(server_gets("client-0123456789abcdef-warned-6").0, 403);
    let add = format!("mirror add {environment} --from unleash --key-file /dev/stdin --import-key");
    let said = with_secret(&add, "*:development.0123456789abcdef-mirror").unwrap_err();
    assert!(said.contains("has the flags of production"), "{said}");
    let server = shared().meridian(&["key", "create", &environment, "--output", "json"]).json();
    let rotate = format!("key rotate {} --import -", server["id"].as_str().unwrap());
    assert!(with_secret(&rotate, "client-0123456789abcdef-rotated").unwrap_err().contains("reads less"));

    let path = "tokens/import-warned.key";
    let said = shared().meridian(&["key", "create", &environment, "--public", "--import", path]).stderr;
    assert!(said.contains("path of a file") && said.contains("--import - < FILE"), "{said}");
    assert!(browser_gets(path).contains("banner"), "the option stays literal");
}
