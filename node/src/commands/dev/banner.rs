//! The addresses, credentials and example commands that `meridian dev` prints when the cluster is ready.

use std::path::PathBuf;

use meridian_ctl::shell_word;
use serde_json::{Value, json};

use super::Encryption;
use super::data_dir::{DataDir, SPARE_NAME};
use super::processes::Process;
use super::seed::{ENVIRONMENT, PROJECT};
use crate::commands::cert::path_word;
use crate::commands::init::Site;

/// Scripts rely on these keys: add new ones, never change one.
pub(super) fn json(dir: &DataDir, processes: &[Process]) -> Value {
    let mut json = json!({
        "project": PROJECT,
        "environment": ENVIRONMENT,
        "sdk_key": dir.record.sdk_key,
        "operator_token": dir.record.operator_token,
        "join_token": dir.join_token(),
        "data_dir": dir.path.to_string_lossy(),
        "one_more_config": dir.config_file(SPARE_NAME).to_string_lossy(),
        "one_more_id": dir.spare.id,
        "tls": dir.record.tls,
    });
    for (site, process) in dir.sites.iter().zip(processes) {
        let region = site.region.as_str();
        for (listener, address) in site.listen().by_key() {
            json[listener][region] = json!(address);
        }
        json["console"][region] = console_url(site).into();
        json["flags_page"][region] = flags_url(site).into();
        json["pids"][region] = process.ok().into();
    }
    for (name, path) in client_files(dir) {
        json[format!("{name}_file")] = path.to_string_lossy().into();
    }
    json
}

/// Together with the board of three regions, the text has twelve lines. TLS adds one for each file.
pub(super) fn text(dir: &DataDir) -> String {
    let (scheme, needed_files) = match dir.record.tls {
        Encryption::None => ("", 0),
        Encryption::Server => ("https://", 1),
        Encryption::Mutual => ("https://", 3),
    };
    let endpoints: Vec<_> = dir.sites.iter().map(|site| format!("{scheme}{}", site.grpc())).collect();
    let mut exports = String::new();
    for (name, path) in &client_files(dir)[..needed_files] {
        let variable = name.to_ascii_uppercase();
        exports += &format!("  export MERIDIAN_{variable}={}\n", path_word(path));
    }
    format!(
        "In a browser: {flags_page}
In another terminal:
  export MERIDIAN_ENDPOINTS={endpoints}
  export MERIDIAN_TOKEN={token}
{exports}  {program} flag list {PROJECT}/{ENVIRONMENT}
An SDK reads these flags with the key {sdk_key}. `{program} help first-flag` leads to your own.
Ctrl-C stops everything. Logs and data: {data_dir}
",
        // The last region's node is seldom the first leader, which the tutorial freezes.
        flags_page = dir.sites.last().map(flags_url).unwrap_or_default(),
        endpoints = endpoints.join(","),
        token = dir.record.operator_token,
        program = shell_word(&program()),
        sdk_key = dir.record.sdk_key,
        data_dir = path_word(&dir.path),
    )
}

/// The name of this program. A path becomes absolute, because the other terminal may be in another directory.
fn program() -> String {
    let typed = std::env::args().next().unwrap_or_else(|| "meridian".to_owned());
    match std::path::absolute(&typed) {
        Ok(path) if typed.contains('/') => path.to_string_lossy().into_owned(),
        Ok(_) | Err(_) => typed,
    }
}

/// The TLS files of a client, by the name of the option that takes each.
fn client_files(dir: &DataDir) -> Vec<(&'static str, PathBuf)> {
    let Some(folder) = dir.certificates() else { return Vec::new() };
    let (ca, client) = (folder.authority(), folder.client());
    vec![("ca", ca.certificate), ("client_certificate", client.certificate), ("client_key", client.key)]
}

fn console_url(site: &Site) -> String {
    format!("http://{}/", site.listen().admin)
}

fn flags_url(site: &Site) -> String {
    format!("{}console/flags.html?project={PROJECT}&environment={ENVIRONMENT}", console_url(site))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::super::data_dir::tests::temporary;
    use super::*;

    #[test]
    fn banner_json_lists_addresses_by_region() {
        let dir = temporary("z,a,m", Encryption::None);
        let json = json(&dir, &[Ok(1), Ok(2), Ok(3)]);
        assert_eq!(json["grpc"]["a"], "127.0.0.1:7410");
        assert_eq!(json["http"]["a"], "127.0.0.1:7412");
        assert_eq!(json["admin"]["z"], "127.0.0.1:7403");
        assert_eq!(json["console"]["z"], "http://127.0.0.1:7403/");
        assert_eq!(json["peer"]["m"], "127.0.0.1:7421");
        assert_eq!((&json["one_more_id"], &json["join_token"]), (&4.into(), &dir.join_token().into()));
        assert_eq!(json["pids"]["m"], 3);
        assert_eq!(json["sdk_key"], dir.record.sdk_key);
        assert_eq!(json["operator_token"], dir.record.operator_token);
    }

    #[test]
    fn banner_text_has_commands_to_paste() {
        let dir = temporary("z,a,m", Encryption::None);
        let text = text(&dir);
        for part in [
            "http://127.0.0.1:7423/console/flags.html?project=demo&environment=production",
            "MERIDIAN_ENDPOINTS=127.0.0.1:7400,127.0.0.1:7410,127.0.0.1:7420",
            &dir.record.operator_token,
            &dir.record.sdk_key,
            "flag list demo/production",
        ] {
            assert!(text.contains(part), "{part:?} is not in:\n{text}");
        }
        let board_lines = 1 + dir.sites.len() + 1;
        assert!(board_lines + text.lines().count() <= 12, "{text}");
    }

    #[test]
    fn banner_with_tls_names_client_files() {
        let check = |tls: &str, parts: &[&str], absent: &[&str]| {
            let dir = temporary("z,a,m", clap::ValueEnum::from_str(tls, false).unwrap());
            let (json, text) = (json(&dir, &[]), text(&dir));
            assert_eq!(json["tls"], tls);
            for key in ["ca_file", "client_certificate_file", "client_key_file"] {
                let file = json[key].as_str().map(PathBuf::from);
                assert_eq!(file.is_some(), tls != "none");
                assert!(file.is_none_or(|file| file.starts_with(&dir.path) && file.exists()));
            }
            assert!(parts.iter().all(|part| text.contains(part)), "{text}");
            assert!(absent.iter().all(|part| !text.contains(part)), "{text}");
        };
        let (ca, client) = ("MERIDIAN_CA=", "MERIDIAN_CLIENT_KEY=");
        check("none", &["ENDPOINTS=127.0.0.1:7400,"], &[ca, client, "https://"]);
        check("server", &["ENDPOINTS=https://127.0.0.1:7400,https:", ca], &[client]);
        check("mutual", &[ca, client, "MERIDIAN_CLIENT_CERTIFICATE=/"], &[]);
    }
}
