//! The beginning of every outgoing HTTP client, so that all of them treat proxies alike.
//!
//! They follow `http_proxy`, `https_proxy`, `all_proxy` and `no_proxy`. Loopback is always reached directly, because a proxy
//! would get the request's credentials and could not deliver it.

use std::env;
use std::error::Error;

use hyper_util::client::proxy::matcher::Matcher;
use reqwest::{Client, ClientBuilder, NoProxy, Proxy, Url, redirect};

const LOOPBACK: &str = "localhost,127.0.0.0/8,::1";

/// Follows no redirect, because credentials must reach only the address that was named.
pub fn builder() -> ClientBuilder {
    let builder = Client::builder()
        .no_proxy()
        .redirect(redirect::Policy::none())
        .user_agent(concat!("meridian/", env!("CARGO_PKG_VERSION")));
    let proxies = [
        Proxy::http(variable("http_proxy")),
        Proxy::https(variable("https_proxy")),
        Proxy::all(variable("all_proxy")),
    ];
    // An unset variable is no address.
    proxies
        .into_iter()
        .flatten()
        .fold(builder, |builder, proxy| builder.proxy(proxy.no_proxy(NoProxy::from_string(&direct_hosts()))))
}

/// Such as ` (through the proxy proxy.example:3128)`. Empty for a direct request.
pub fn via(url: &Url) -> String {
    let matcher = Matcher::builder()
        .http(variable("http_proxy"))
        .https(variable("https_proxy"))
        .all(variable("all_proxy"))
        .no(direct_hosts())
        .build();
    // The address of the match has no password.
    let proxy = url.as_str().parse().ok().and_then(|uri| matcher.intercept(&uri));
    let address = proxy.and_then(|proxy| proxy.uri().authority().cloned());
    address.map_or_else(String::new, |address| format!(" (through the proxy {address})"))
}

/// Why a request has failed. It leaves out the URL, which may have a key.
pub fn cause(error: reqwest::Error) -> String {
    let via = error.url().map(via).unwrap_or_default();
    root_cause(&error.without_url()) + &via
}

pub fn root_cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

fn direct_hosts() -> String {
    format!("{LOOPBACK},{}", variable("no_proxy"))
}

fn variable(name: &str) -> String {
    env::var(name.to_uppercase()).or_else(|_| env::var(name)).unwrap_or_default()
}
