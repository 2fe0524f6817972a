//! The marks of an id that an export has changed. The cluster keeps only hashes, so it cannot show them later.

/// The names that columns of ids usually have, in lower case and without separators.
const HEADINGS: [&str; 16] = [
    "id",
    "ids",
    "uid",
    "uuid",
    "guid",
    "user",
    "users",
    "userid",
    "userids",
    "username",
    "email",
    "emails",
    "emailaddress",
    "stableid",
    "targetingkey",
    "value",
];

/// How databases, pandas, R and JavaScript print an empty value.
const EMPTY_VALUES: [&str; 10] =
    ["null", "(null)", "\\n", "nan", "none", "nil", "na", "n/a", "#n/a", "undefined"];

/// A spreadsheet keeps so many digits of a number, and fills the rest with zeros.
const SPREADSHEET_DIGITS: usize = 15;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Doubt {
    Heading,
    EmptyValue,
    Ruler,
    Columns,
    Quoted,
    Rounded,
    CutDigits,
    Decimal,
    Grouped,
    Padded,
    Invisible,
    LostCharacter,
}

impl Doubt {
    pub(super) fn of(id: &str) -> Option<Self> {
        let is_quote = |c| matches!(c, '\'' | '`' | '\u{2018}'..='\u{201f}' | '«' | '»');
        let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let has_zero_fraction = |(whole, fraction): (&str, &str)| {
            is_digits(whole.trim_start_matches('-'))
                && is_digits(fraction)
                && fraction.trim_matches('0').is_empty()
        };
        Some(match id {
            "" => Self::EmptyValue,
            _ if id.contains(is_invisible) => Self::Invisible,
            _ if id.contains(char::REPLACEMENT_CHARACTER) => Self::LostCharacter,
            _ if id.trim() != id => Self::Padded,
            _ if !id.contains(char::is_alphanumeric) => Self::Ruler,
            _ if EMPTY_VALUES.iter().any(|empty| empty.eq_ignore_ascii_case(id)) => Self::EmptyValue,
            _ if id.contains(['|', '\t']) => Self::Columns,
            _ if id.starts_with(is_quote) || id.ends_with(is_quote) => Self::Quoted,
            _ if is_rounded(id) => Self::Rounded,
            _ if id.split_once(['.', ',']).is_some_and(has_zero_fraction) => Self::Decimal,
            _ if is_grouped(id) => Self::Grouped,
            _ if is_long_number(id) && id[SPREADSHEET_DIGITS..].trim_matches('0').is_empty() => {
                Self::CutDigits
            }
            _ if is_heading(id) => Self::Heading,
            _ => return None,
        })
    }

    /// Follows the id in a warning.
    pub(super) fn advice(self) -> &'static str {
        match self {
            Self::Heading => "looks like a heading, but is read as an id: remove that line if it is one",
            Self::EmptyValue => "looks like an empty value: leave such rows out",
            Self::Ruler => "has no letter or digit: export without rulers and frames",
            Self::Columns => "is read as one id: if it is several columns, export only the ids",
            Self::Quoted => "is read with its quote marks: remove them unless they belong to the id",
            Self::Rounded => "looks like a rounded number: export the column as text",
            Self::CutDigits => {
                "ends in zeros after 15 digits, as a spreadsheet cuts a long number: export the column as text"
            }
            Self::Decimal => "is read with its decimal places: export the column as text or as integers",
            Self::Grouped => "is read with the separators of its thousands: export the column as text",
            Self::Padded => "is read with its outer spaces: trim the column",
            Self::Invisible => "has an invisible character: type the id again",
            Self::LostCharacter => "has lost a character in a conversion: export the file as UTF-8",
        }
    }
}

/// Control characters, and those that Unicode tells programs not to draw, except for the selectors of emoji.
pub(super) fn is_invisible(character: char) -> bool {
    character.is_control() && character != '\t'
        || matches!(character,
            '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}'
            | '\u{180b}'..='\u{180f}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}'
            | '\u{3164}' | '\u{feff}' | '\u{ffa0}' | '\u{fff0}'..='\u{fffb}' | '\u{1bca0}'..='\u{1bca3}'
            | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}')
}

/// Whether this is a number with an exponent, such as `1.2E+15` or `1.2e15`. `12e45` is not, because hex ids look so.
pub(super) fn is_rounded(id: &str) -> bool {
    id.contains(['e', 'E'])
        && (id.contains(['.', ',']) || id.contains("e+") || id.contains("E+"))
        && id.replace(',', ".").parse::<f64>().is_ok()
}

pub(super) fn is_long_number(id: &str) -> bool {
    id.len() > SPREADSHEET_DIGITS && id.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether this is a number such as `1,234,567`. An IPv4 address is not.
fn is_grouped(id: &str) -> bool {
    let Some(separator) = id.chars().find(|c| !c.is_ascii_digit()) else { return false };
    let has_size = |(place, group): (usize, &str)| {
        (group.len() == 3 || place == 0 && matches!(group.len(), 1 | 2))
            && group.bytes().all(|byte| byte.is_ascii_digit())
    };
    (matches!(separator, ',' | '.' | '\'' | '\u{2019}') || separator.is_whitespace())
        && id.split(separator).enumerate().all(has_size)
        && id.parse::<std::net::Ipv4Addr>().is_err()
}

/// In lower case and without separators.
pub(super) fn heading_word(heading: &str) -> String {
    heading.replace(['_', '-', ' '], "").to_lowercase()
}

pub(super) fn is_heading(id: &str) -> bool {
    if id.contains(|c: char| c.is_ascii_digit() || c == '@') {
        return false;
    }
    let is_camel_case = |end| {
        id.strip_suffix(end)
            .is_some_and(|rest| rest.len() > 2 && rest.chars().skip(1).all(char::is_lowercase))
    };
    HEADINGS.contains(&heading_word(id).as_str())
        || ["_id", "_ID", "_Id", " id", " ID", " Id"].iter().any(|end| id.ends_with(end))
        || ["Id", "ID"].into_iter().any(is_camel_case)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubt_names_what_an_export_did() {
        for (doubt, ids) in [
            (
                Some(Doubt::Heading),
                &["id", "user_id", "User ID", "userID", "customerId", "AccountID", "Email"][..],
            ),
            (Some(Doubt::EmptyValue), &["NULL", "\\N", "NaN", "None"]),
            (Some(Doubt::Ruler), &["-------", "```", "+----+"]),
            (Some(Doubt::Columns), &["u1|ann@example.com", "auth0|5f7c", "u1\tann"]),
            (Some(Doubt::Quoted), &["'u1'", "“u1”", "'007", "`u1`"]),
            (Some(Doubt::Rounded), &["1.23457E+15", "1,2e+011", "1.23456789012E11", "1E+15"]),
            (Some(Doubt::CutDigits), &["1234567890123450000"]),
            (Some(Doubt::Decimal), &["1001.0", "1001,00", "-7.0"]),
            (Some(Doubt::Grouped), &["1,234,567", "1.234", "12'345", "1\u{a0}234"]),
            (Some(Doubt::Padded), &["u1   "]),
            (Some(Doubt::Invisible), &["\u{202a}u1\u{202c}", "u\u{ad}1", "u\u{2060}1"]),
            (Some(Doubt::LostCharacter), &["J\u{fffd}rg"]),
            (None, &["david", "12e45", "1.2.3", "192.168.100.200", "o'neil@example.com", "+4930123", "Jörg"]),
            (None, &["1234567890123456789", "100000000000000", "123-456", "Acme, Inc.", "user-7", "007"]),
        ] {
            for id in ids {
                assert_eq!(Doubt::of(id), doubt, "{id:?}");
            }
        }
    }
}
