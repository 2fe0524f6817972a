//! The system and the browser of a user agent, under the names that Statsig's rules use.
//!
//! `node/tests/sdk/lookups.py` compares the results with Server Core's, on real traffic.

/// Server Core reads no longer one.
const MAX_BYTES: usize = 1_000;

pub(super) const NO_VERSION: &str = "0.0.0";

pub(super) const ANDROID: &str = "Android";
pub(super) const IOS: &str = "iOS";
pub(super) const MAC: &str = "Mac OS X";
const OTHER: &str = "Other";

/// Reads a version from the text after a marker.
type ReadVersion = fn(&str) -> Option<String>;

/// A marker, and the name for which it stands. The first row that matches counts, because a user agent also names what it
/// imitates.
type Row = (&'static str, &'static str, ReadVersion);

const SYSTEMS: &[Row] = &[
    ("Windows Phone", "Windows Phone", version),
    ("AppleTV", "ATV OS X", unversioned),
    ("iPhone OS", IOS, version),
    ("iPadOS", IOS, version),
    ("iOS", IOS, version),
    ("CPU OS", IOS, version),
    ("Android", ANDROID, version),
    ("CrKey", "Chromecast", unversioned),
    ("CrOS", "Chrome OS", version_after_processor),
    ("Red Hat", "Red Hat", unversioned),
    ("Kindle", "Kindle", version),
    ("Ubuntu", "Ubuntu", version),
    ("iPhone", IOS, unversioned),
    ("iPad", IOS, unversioned),
    ("CriOS", IOS, unversioned),
    ("EdgiOS", IOS, unversioned),
    ("CFNetwork", IOS, unversioned),
    ("Mac OS X", MAC, version),
    ("Mac OS", MAC, version),
    ("Windows NT", "Windows", windows_release),
    ("Windows", "Windows", windows_release),
    ("Linux", "Linux", unversioned),
    ("linux", "Linux", unversioned),
];

/// The robots whose name is not one word with "bot" or "crawler".
const ROBOTS: &[Row] = &[
    ("AdsBot-Google-Mobile", "AdsBot-Google", unversioned),
    ("Better Uptime Bot", "Better Uptime Bot", unversioned),
    ("ChatGPT-User", "ChatGPT-User", version),
    ("Yahoo! Slurp", "Yahoo! Slurp", unversioned),
    ("YisouSpider", "YisouSpider", version),
];

const BROWSERS: &[Row] = &[
    ("IEMobile", "IE Mobile", version),
    ("MSIE", "IE", version),
    // Server Core misses version 11, although Statsig's manual lists the browser.
    ("Trident", "IE", |rest| version(rest.split_once("rv:")?.1)),
    ("Electron", "Electron", version),
    ("SamsungBrowser", "Samsung Internet", version),
    ("GSA", "Google", version),
    ("EdgiOS", "Edge Mobile", version),
    ("CriOS", "Chrome Mobile iOS", version),
    ("FxiOS", "Firefox iOS", version),
    ("NX/", "NetFront NX", short_version),
    ("Kindle/", "Kindle", version),
    ("Silk", "Amazon Silk", version),
    ("YaBrowser", "Yandex Browser", short_version),
    ("Firefox", "Firefox", version),
    ("Edg", "Edge", version),
    // Without the slash, it is also a model of phone.
    ("Edge/", "Edge", version),
    ("OPR/", "Opera", short_version),
    ("Opera", "Opera", short_version),
    ("axios", "axios", version),
    ("HeadlessChrome", "HeadlessChrome", version),
    ("Chrome", "Chrome", version),
    ("Android", ANDROID, version),
];

pub(super) struct UserAgent {
    pub(super) system: Product,
    pub(super) browser: Product,
}

pub(super) struct Product {
    pub(super) name: String,
    pub(super) version: String,
}

impl UserAgent {
    pub(super) fn parse(text: &str) -> Option<Self> {
        if text.len() > MAX_BYTES {
            return None;
        }
        let system = find(SYSTEMS, text).unwrap_or_else(|| Product::new(OTHER, None));
        let unnamed = if system.name == IOS { "Mobile Safari UI/WKWebView" } else { OTHER };
        let browser = robot(text).or_else(|| browser(text)).unwrap_or_else(|| Product::new(unnamed, None));
        Some(Self { system, browser })
    }
}

impl Product {
    fn new(name: &str, version: Option<String>) -> Self {
        Self { name: name.to_owned(), version: version.unwrap_or_else(|| NO_VERSION.to_owned()) }
    }
}

fn robot(text: &str) -> Option<Product> {
    let is_robot = |name: &str| ["bot", "Bot", "crawler", "Crawler"].iter().any(|part| name.contains(part));
    find(ROBOTS, text).or_else(|| find_word(text, is_robot))
}

fn browser(text: &str) -> Option<Product> {
    let has = |marker| after(text, marker).is_some();
    if let Some(mut found) = find(BROWSERS, text) {
        let suffix = match &*found.name {
            "Chrome" if has("Version") => " Mobile WebView",
            "Chrome" | "Edge" | "Firefox" | "Opera" if has("Mobile") && !has("HuaweiBrowser") => " Mobile",
            _ => "",
        };
        found.name.push_str(suffix);
        return Some(found);
    }
    // An app on Apple's systems names itself first.
    if has("CFNetwork") {
        return find_word(text, |name| name != "CFNetwork");
    }
    let name = if has("Mobile") && !has("Macintosh") { "Mobile Safari" } else { "Safari" };
    has("Safari").then(|| Product::new(name, after(text, "Version").and_then(version)))
}

fn find(rows: &[Row], text: &str) -> Option<Product> {
    rows.iter().find_map(|(marker, name, read)| Some(Product::new(name, read(after(text, marker)?))))
}

/// Looks among the words such as `Googlebot/2.1`.
fn find_word(text: &str, is_wanted: impl Fn(&str) -> bool) -> Option<Product> {
    text.split([' ', ';']).find_map(|word| {
        let word = word.trim_matches(['(', ')', ',', '+', '"']);
        let (name, rest) = word.split_once(['/', ':']).unwrap_or((word, ""));
        is_wanted(name).then(|| Product::new(name, version(rest)))
    })
}

/// The text after a marker that is not a part of a longer word.
fn after<'a>(text: &'a str, marker: &str) -> Option<&'a str> {
    // `contains` is the quicker search, and most markers are absent.
    if !text.contains(marker) {
        return None;
    }
    text.match_indices(marker).find_map(|(at, _)| {
        let rest = &text[at + marker.len()..];
        let begins_word = at == 0 || text[..at].ends_with([' ', ';', '(', ',', '"', '+']);
        (begins_word && !rest.starts_with(char::is_alphabetic)).then_some(rest)
    })
}

/// Has at most four parts.
fn version(rest: &str) -> Option<String> {
    let word = rest.strip_prefix([' ', '/']).unwrap_or(rest).split([' ', ';', '(', ')', '"']).next()?;
    let mut parts: Vec<_> = word.trim_end_matches('+').split_terminator(['.', '_', ',']).take(4).collect();
    // `4.0b2` counts as `4.0`.
    if let Some(minor) = parts.get_mut(1) {
        *minor = minor.split(|it: char| !it.is_ascii_digit()).next()?;
    }
    word.starts_with(|it: char| it.is_ascii_digit()).then(|| parts.join("."))
}

fn short_version(rest: &str) -> Option<String> {
    Some(version(rest)?.split('.').take(3).collect::<Vec<_>>().join("."))
}

fn version_after_processor(rest: &str) -> Option<String> {
    version(rest.trim_start().split_once(' ')?.1)
}

fn windows_release(rest: &str) -> Option<String> {
    let release = match &*version(rest)? {
        "10.0" => "10",
        "6.3" => "8.1",
        // Server Core lacks this one.
        "6.2" => "8",
        "6.1" => "7",
        "6.0" => "Vista",
        "5.1" | "5.2" => "XP",
        _ => return None,
    };
    Some(release.to_owned())
}

fn unversioned(_: &str) -> Option<String> {
    None
}
