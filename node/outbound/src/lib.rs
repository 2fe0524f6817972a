//! The beginning of every outgoing HTTP client, so that all of them treat proxies alike.
//!
//! They follow `http_proxy`, `https_proxy`, `all_proxy` and `no_proxy`. Loopback is always reached directly, because a proxy
//! would get the request's credentials and could not deliver it.

use std::env;
use std::error::Error;
use std::net::Ipv6Addr;

use hyper_util::client::proxy::matcher::Matcher;
use reqwest::{Client, ClientBuilder, Proxy, Url, redirect};

const LOOPBACK: &str = "localhost,127.0.0.0/8,::1";

/// Follows no redirect, because credentials must reach only the address that was named.
pub fn builder() -> ClientBuilder {
    Client::builder()
        .no_proxy()
        .proxy(Proxy::custom(|url| proxy_for(url, &environment).map(|(address, _)| address)))
        .redirect(redirect::Policy::none())
        .user_agent(concat!("meridian/", env!("CARGO_PKG_VERSION")))
}

/// Such as ` (through the proxy proxy.example:3128)`. Empty for a direct request.
pub fn via(url: &Url) -> String {
    proxy_for(url, &environment)
        .map_or_else(String::new, |(_, shown)| format!(" (through the proxy {shown})"))
}

/// Why a request has failed. It leaves out the URL, which may have a key.
pub fn cause(error: reqwest::Error) -> String {
    let via = error.url().map(via).unwrap_or_default();
    root_cause(&error.without_url()) + &via
}

pub fn root_cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

/// The proxy's address as it was given, and its host and port, which have no password.
fn proxy_for(url: &Url, environment: &dyn Fn(&str) -> Option<String>) -> Option<(String, String)> {
    let variable = |name: &str| {
        [&name.to_uppercase(), name].into_iter().filter_map(environment).find(|it| !it.is_empty())
    };
    let address = variable(&format!("{}_proxy", url.scheme())).or_else(|| variable("all_proxy"))?;
    let port = format!(":{}", url.port_or_known_default()?);
    // The library applies `*` only to names, and knows no ports.
    let excluded = variable("no_proxy").unwrap_or_default();
    let excluded = excluded.split(',').map(str::trim).map(|entry| match entry {
        "*" => "*,0.0.0.0/0,::/0",
        _ if entry.parse::<Ipv6Addr>().is_ok() => entry,
        _ => entry.strip_suffix(&port).unwrap_or(entry).trim_matches(['[', ']']),
    });
    let direct = excluded.chain([LOOPBACK]).collect::<Vec<_>>().join(",");
    let proxy = Matcher::builder().all(&address).no(direct).build().intercept(&url.as_str().parse().ok()?)?;
    Some((address, proxy.uri().authority()?.to_string()))
}

fn environment(name: &str) -> Option<String> {
    env::var(name).ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn no_proxy_holds_for_names_addresses_and_ports() {
        for (no_proxy, url, is_direct) in [
            ("", "http://192.0.2.1", false),
            ("", "http://127.0.0.2:80", true),
            ("*", "http://192.0.2.1", true),
            ("*", "https://[2001:db8::1]", true),
            ("a.example, *", "https://b.example", true),
            ("192.0.2.0/24", "http://192.0.2.1", true),
            ("192.0.2.1:4242", "http://192.0.2.1:4242/api", true),
            ("192.0.2.1:4242", "http://192.0.2.1:242", false),
            (".example:443", "https://a.example", true),
            ("[2001:db8::1]:80", "http://[2001:db8::1]", true),
            ("2001:db8::1:80", "http://[2001:db8::1]", false),
        ] {
            let variables =
                [("NO_PROXY", ""), ("no_proxy", no_proxy), ("all_proxy", "ann:secret@proxy.example:3128")];
            let environment = |name: &str| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
            let shown = proxy_for(&url.parse().unwrap(), &environment).map(|(_, shown)| shown);
            assert_eq!(
                shown.as_deref(),
                (!is_direct).then_some("proxy.example:3128"),
                "{url} with {no_proxy:?}"
            );
        }
    }
}
