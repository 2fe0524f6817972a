//! Fetches a project and its ID lists from Statsig, its forward proxy, or another Meridian.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use reqwest::header::RANGE;
use reqwest::{Method, StatusCode, Url};
use serde::Deserialize;

use super::Vendor;
use crate::commands::mirror::lists::{File, Files};
use crate::commands::mirror::source::{ACCEPT_GZIP, Download, Failure, SourceClient, body, checked, send};

const CDN: &str = "https://api.statsigcdn.com/";

pub(super) const VENDOR: Vendor = Vendor {
    default_url: Some(CDN),
    schemes: &[],
    needs_key: true,
    interval: Duration::from_secs(10),
    fetch: |source, since| Box::pin(fetch(source, since)),
    fetch_lists: Some(|source, files| Box::pin(fetch_lists(source, files))),
};

/// The address of an SDK may end with one of these.
const VERSIONS: [&str; 2] = ["v1", "v2"];

const API_KEY: &str = "statsig-api-key";

/// Ten times the file of the longest list that a cluster takes, because a file also has the removed ids.
const MAX_FILE_BYTES: usize = 100 << 20;

#[derive(Deserialize)]
struct Envelope {
    has_updates: Option<bool>,
    time: Option<u64>,
}

#[derive(Deserialize)]
struct Listed {
    url: Option<String>,
    #[serde(rename = "fileID")]
    file_id: Option<String>,
    #[serde(rename = "creationTime")]
    created_ms: Option<u64>,
    size: usize,
}

async fn fetch(source: &SourceClient<'_>, since: Option<&str>) -> Result<Option<Download>, Failure> {
    let mut url = source.below(&VERSIONS, &["v2", "download_config_specs", &format!("{}.json", source.key)]);
    if let Some(since) = since {
        url.query_pairs_mut().append_pair("sinceTime", since);
    }
    let response = send(source.request(Method::GET, url, &[ACCEPT_GZIP])).await?;
    if response.status() == StatusCode::NO_CONTENT && since.is_some() {
        return Ok(None);
    }
    let content = body(response, None).await?;
    Ok(match serde_json::from_slice(&content) {
        Ok(Envelope { has_updates: Some(false), .. }) => None,
        Ok(Envelope { time, .. }) => {
            Some(Download { content, validator: time.map(|time| time.to_string()), warning: None })
        }
        Err(_) => Some(Download { content, validator: None, warning: None }),
    })
}

async fn fetch_lists(source: &SourceClient<'_>, files: &mut Files) -> Result<bool, Failure> {
    // The CDN takes the key only in the path, and the forward proxy only in the header.
    let request = if source.url().as_str().starts_with(CDN) {
        source.request(
            Method::GET,
            source.below(&VERSIONS, &["v1", "get_id_lists", &format!("{}.json", source.key)]),
            &[ACCEPT_GZIP],
        )
    } else {
        let headers = [ACCEPT_GZIP, (API_KEY, source.key), ("content-type", "application/json")];
        source.request(Method::POST, source.below(&VERSIONS, &["v1", "get_id_lists"]), &headers).body("{}")
    };
    let response = request.send().await?;
    if response.status() == StatusCode::NOT_FOUND {
        return Ok(false);
    }
    let index = serde_json::from_slice::<BTreeMap<String, Listed>>(&body(checked(response)?, None).await?);
    let index = index.map_err(|_| Failure::new("the source's answer is not an index of lists"))?;
    files.retain(|name, _| index.contains_key(name));
    for (name, listed) in index {
        let file = files.entry(name).or_default();
        file.failure = update(source, file, listed).await.err();
    }
    Ok(true)
}

async fn update(source: &SourceClient<'_>, file: &mut File, listed: Listed) -> Result<(), Failure> {
    let Listed { url: Some(url), file_id: Some(id), created_ms, size } = listed else { return Ok(()) };
    let created_ms = created_ms.unwrap_or_default();
    let is_new = file.id.as_ref() != Some(&id);
    let offset = if is_new { 0 } else { file.size_bytes };
    // The index is from a replica that lags.
    if created_ms < file.created_ms || size < offset {
        return Ok(());
    }
    let lines = match size - offset {
        0 => bytes::Bytes::new(),
        _ => download(source, &url, offset, size).await?,
    };
    let entries = entries(&lines)?;
    if is_new {
        *file = File { id: Some(id), created_ms, ..File::default() };
    }
    file.ids.replay(&entries);
    file.size_bytes = offset + lines.len();
    Ok(())
}

async fn download(
    source: &SourceClient<'_>,
    url: &str,
    offset: usize,
    size: usize,
) -> Result<bytes::Bytes, Failure> {
    let url = Url::parse(url).map_err(|_| Failure::new("its address is not a URL"))?;
    let uncached = uncached(&url, offset);
    let is_uncached = uncached.is_some();
    let url = uncached.unwrap_or(url);
    // Other hosts get neither the key nor the operator's headers.
    let request = if url.origin() == source.url().origin() {
        source.request(Method::GET, url, &[(API_KEY, source.key)])
    } else {
        source.request_elsewhere(url)?
    };
    let request = if is_uncached { request } else { request.header(RANGE, format!("bytes={offset}-")) };
    let response = send(request).await?;
    // A server may ignore the range.
    let start = if is_uncached || response.status() == StatusCode::PARTIAL_CONTENT { 0 } else { offset };
    let bytes = body(response, Some(MAX_FILE_BYTES)).await?;
    let end = start.saturating_add(size - offset);
    if bytes.len() >= end {
        return Ok(bytes.slice(start..end));
    }
    // A cached copy is shorter than the index says. The next poll asks for the rest.
    match bytes.iter().rposition(|byte| *byte == b'\n').filter(|last| *last >= start) {
        Some(last) => Ok(bytes.slice(start..=last)),
        None => Err(Failure::new("its file is shorter than the index says")),
    }
}

/// The CDN answers a `Range` header from a cached copy, which lacks new ids. Only this parameter reaches the origin.
fn uncached(url: &Url, offset: usize) -> Option<Url> {
    let mut url = (offset > 0 && url.as_str().starts_with(CDN)).then(|| url.clone())?;
    url.query_pairs_mut().append_pair("range", &format!("{offset}-"));
    Some(url)
}

/// A line is `+` or `-`, and the first six bytes of a hash in base64. SDKs match no user with an id of another form.
fn entries(lines: &[u8]) -> Result<Vec<u8>, Failure> {
    let mut entries = Vec::new();
    for line in lines.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).filter(|line| !line.is_empty()) {
        let [sign @ (b'+' | b'-'), id @ ..] = line else {
            return Err(Failure::new("its file is not a list of ids"));
        };
        if let Ok(hash @ [_, _, _, _, _, _]) = BASE64_STANDARD.decode(id).as_deref() {
            entries.push(*sign);
            entries.extend_from_slice(hash);
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_the_cdn_gets_the_rest_of_a_list_as_a_parameter() {
        let asked = |url: &str, offset| uncached(&url.parse().unwrap(), offset).map(String::from);
        let file = format!("{CDN}v1/download_id_list_file/staff?k=1");
        assert_eq!(asked(&file, 30), Some(format!("{file}&range=30-")));
        assert_eq!([asked(&file, 0), asked("https://proxy.example/staff", 30)], [None, None]);
    }
}
