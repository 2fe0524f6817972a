//! Formats times, sizes and untrusted strings for a terminal.

use std::borrow::Cow;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use meridian_client::proto::text;

/// Escapes control characters and direction marks, so that untrusted text cannot control the terminal.
pub(crate) fn clean(text: &str) -> Cow<'_, str> {
    if !text.contains(is_unsafe) {
        return Cow::Borrowed(text);
    }
    let escaped = |c: char| if is_unsafe(c) { c.escape_default().to_string() } else { c.to_string() };
    Cow::Owned(text.chars().map(escaped).collect())
}

/// Like [`clean`] for JSON that is indented with spaces. It keeps its value.
pub(crate) fn clean_json(json: &str) -> String {
    let mut cleaned = String::with_capacity(json.len());
    let mut rest = json;
    // Printable ASCII is safe, and is most of a document.
    while let Some(at) = rest.bytes().position(|byte| !matches!(byte, b' '..=b'~' | b'\n')) {
        let (safe, mut chars) = (&rest[..at], rest[at..].chars());
        cleaned += safe;
        match chars.next() {
            Some(c) if is_unsafe(c) => cleaned += &format!("\\u{:04x}", u32::from(c)),
            other => cleaned.extend(other),
        }
        rest = chars.as_str();
    }
    cleaned + rest
}

/// Quotes a word for a shell, so that an operator can paste it. A plain word stays as it is.
pub fn shell_word(word: &str) -> Cow<'_, str> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-:@+,".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        return Cow::Borrowed(word);
    }
    if !word.contains(is_unsafe) {
        return Cow::Owned(format!("'{}'", word.replace('\'', r"'\''")));
    }
    // Only `$'…'` can name a character that must not reach the terminal.
    let escaped = |c: char| match c {
        '\'' | '\\' => format!("\\{c}"),
        _ if is_unsafe(c) => c.to_string().bytes().map(|byte| format!("\\x{byte:02x}")).collect(),
        _ => c.to_string(),
    };
    Cow::Owned(format!("$'{}'", word.chars().map(escaped).collect::<String>()))
}

/// Control characters, Unicode's `Bidi_Control`, and the separators of lines and paragraphs.
fn is_unsafe(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Formats an age in one unit; `-` for never. A future time is `now`, because clocks differ slightly.
pub(crate) fn age(now_ms: u64, then_ms: u64) -> String {
    if then_ms == 0 {
        return "-".to_owned();
    }
    let seconds = now_ms.saturating_sub(then_ms) / 1_000;
    match seconds {
        0 => "now".to_owned(),
        1..120 => format!("{seconds}s ago"),
        120..7_200 => format!("{}m ago", seconds / 60),
        7_200..172_800 => format!("{}h ago", seconds / 3_600),
        _ => format!("{}d ago", seconds / 86_400),
    }
}

/// Formats Unix milliseconds like `2026-11-22 00:05:09 UTC`, as the audit log does; `-` for never.
pub(crate) fn utc(time_ms: u64) -> String {
    if time_ms == 0 { "-".to_owned() } else { text::utc(time_ms).to_string() }
}

/// Formats the time until an expiry in one unit; `-` for never, and `now` for a past time.
pub(crate) fn until(now_ms: u64, then_ms: Option<u64>) -> String {
    let Some(then_ms) = then_ms else { return "-".to_owned() };
    let ms = match then_ms.saturating_sub(now_ms) {
        0 => return "now".to_owned(),
        ms => ms,
    };
    let unit = match ms {
        0..120_000 => 1_000,
        120_000..7_200_000 => 60_000,
        7_200_000..172_800_000 => 3_600_000,
        _ => 86_400_000,
    };
    // Rounds to the nearest unit, so that a new 90-day key shows 90 days and not 89.
    format!("in {}", span(ms.saturating_add(unit / 2) / unit * unit))
}

/// A length of time in one unit, with a decimal where it is short.
pub(crate) fn span(ms: u64) -> String {
    match ms {
        0..10_000 => format!("{}.{}s", ms / 1_000, ms / 100 % 10),
        10_000..120_000 => format!("{}s", ms / 1_000),
        120_000..7_200_000 => format!("{}m", ms / 60_000),
        7_200_000..172_800_000 => format!("{}h", ms / 3_600_000),
        _ => format!("{}d", ms / 86_400_000),
    }
}

/// A time to come, rounded up, as nodes write it in a schedule.
pub(crate) fn time_left(ms: u64) -> String {
    match ms.div_ceil(1_000) {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..10_800 => format!("{} min", seconds.div_ceil(60)),
        seconds => format!("{} h", seconds.div_ceil(3_600)),
    }
}

/// `1 pin`, or `2 pins`.
pub(crate) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// A size with three digits at most.
pub(crate) fn size(bytes: u64) -> String {
    match bytes {
        0..1_000 => format!("{bytes} B"),
        1_000..1_000_000 => format!("{} KB", bytes / 1_000),
        _ => format!("{}.{} MB", bytes / 1_000_000, bytes / 100_000 % 10),
    }
}

/// The beginning of a digest: enough to tell two apart.
pub(crate) fn short(digest: &str) -> &str {
    digest.get(..12).unwrap_or(digest)
}

pub(crate) fn id_list(nodes: &[u64]) -> String {
    nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(", ")
}

/// `node 1`, or `nodes 1, 2`.
pub(crate) fn node_list(nodes: &[u64]) -> String {
    format!("node{} {}", if nodes.len() == 1 { "" } else { "s" }, id_list(nodes))
}

pub(crate) fn millis(time: Duration) -> u64 {
    time.as_millis().try_into().unwrap_or(u64::MAX)
}

pub(crate) fn now_ms() -> u64 {
    millis(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

pub(crate) const UNKNOWN: &str = "unknown";

/// For a fact that no node has reported.
pub(crate) fn or_unknown(fact: Option<impl ToString>) -> String {
    fact.map_or_else(|| UNKNOWN.to_owned(), |fact| fact.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_have_one_unit() {
        let now = 1_000_000_000_000;
        for (ms_ago, shown) in [
            (0, "now"),
            (999, "now"),
            (1_000, "1s ago"),
            (119_999, "119s ago"),
            (120_000, "2m ago"),
            (7_200_000, "2h ago"),
            (172_800_000, "2d ago"),
        ] {
            assert_eq!(age(now, now - ms_ago), shown);
        }
        assert_eq!(age(now, now + 5_000), "now", "a clock that is ahead");
        assert_eq!(age(now, 0), "-");
    }

    #[test]
    fn times_name_their_zone() {
        assert_eq!(utc(1_709_251_199_999), "2024-02-29 23:59:59 UTC");
        assert_eq!(utc(u64::MAX), "9999-12-31 23:59:59 UTC");
        assert_eq!(utc(0), "-");
    }

    #[test]
    fn expiries_have_one_unit() {
        let now = 1_000_000_000_000;
        for (ms, shown) in [
            (0, "now"),
            (1, "in 0.0s"),
            (59_700, "in 60s"),
            (119_999, "in 2m"),
            (600_000 - 900, "in 10m"),
            (7_200_000 - 1, "in 2h"),
            (90 * 86_400_000 - 3_000, "in 90d"),
            (u64::MAX - now, "in 213503970761d"),
        ] {
            assert_eq!(until(now, Some(now + ms)), shown, "{ms}");
        }
        assert_eq!(until(now, None), "-");
        assert_eq!(until(now, Some(now - 1)), "now");
    }

    #[test]
    fn spans_have_one_unit() {
        for (ms, shown) in [
            (0, "0.0s"),
            (1_249, "1.2s"),
            (10_000, "10s"),
            (120_000, "2m"),
            (7_200_000, "2h"),
            (172_800_000, "2d"),
        ] {
            assert_eq!(span(ms), shown);
        }
    }

    #[test]
    fn sizes_are_short() {
        for (bytes, shown) in [(0, "0 B"), (999, "999 B"), (430_123, "430 KB"), (4_190_000, "4.1 MB")] {
            assert_eq!(size(bytes), shown);
        }
    }

    #[test]
    fn shell_word_quotes_all_but_plain_words() {
        for (word, quoted) in [
            ("gate/check_out-2", "gate/check_out-2"),
            ("", "''"),
            ("a b;$(c)", "'a b;$(c)'"),
            ("it's", r"'it'\''s'"),
            ("a\n'\\\u{202e}", r"$'a\x0a\'\\\xe2\x80\xae'"),
        ] {
            assert_eq!(shell_word(word), quoted);
        }
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(clean("plain ä"), "plain ä");
        assert_eq!(clean("a\u{1b}[31mb\nc"), "a\\u{1b}[31mb\\nc");
    }
}
