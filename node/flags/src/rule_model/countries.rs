//! The codes of countries.

use std::collections::BTreeSet;

use super::{Operator, Rule, Test};
use crate::json::path::Quoted;

/// The attribute that takes them.
pub(crate) const ATTRIBUTE: &str = "country";

/// ISO 3166-1 alpha-2, and XK, which databases of addresses give for Kosovo.
const CODES: &str = "\
    AD AE AF AG AI AL AM AO AQ AR AS AT AU AW AX AZ BA BB BD BE BF BG BH BI BJ BL BM BN BO BQ BR BS BT BV \
    BW BY BZ CA CC CD CF CG CH CI CK CL CM CN CO CR CU CV CW CX CY CZ DE DJ DK DM DO DZ EC EE EG EH ER ES \
    ET FI FJ FK FM FO FR GA GB GD GE GF GG GH GI GL GM GN GP GQ GR GS GT GU GW GY HK HM HN HR HT HU ID IE \
    IL IM IN IO IQ IR IS IT JE JM JO JP KE KG KH KI KM KN KP KR KW KY KZ LA LB LC LI LK LR LS LT LU LV LY \
    MA MC MD ME MF MG MH MK ML MM MN MO MP MQ MR MS MT MU MV MW MX MY MZ NA NC NE NF NG NI NL NO NP NR NU \
    NZ OM PA PE PF PG PH PK PL PM PN PR PS PT PW PY QA RE RO RS RU RW SA SB SC SD SE SG SH SI SJ SK SL SM \
    SN SO SR SS ST SV SX SY SZ TC TD TF TG TH TJ TK TL TM TN TO TR TT TV TW TZ UA UG UM US UY UZ VA VC VE \
    VG VI VN VU WF WS XK YE YT ZA ZM ZW";

/// Says why a text is not a code. `None` for a code.
pub(crate) fn problem(text: &str) -> Option<String> {
    let is_code = |text: &str| CODES.split(' ').any(|code| code == text);
    let advice = match &*text.to_ascii_uppercase() {
        _ if is_code(text) => return None,
        "UK" => "write GB".to_owned(),
        capitals if is_code(capitals) => format!("write {capitals}"),
        _ => "write its two letters of ISO 3166, such as DE for Germany".to_owned(),
    };
    Some(format!("{} is not the code of a country: {advice}", Quoted(text)))
}

/// The values of a condition that compares the country with a list.
pub(crate) fn listed(test: &Test) -> Option<&[String]> {
    let Test::Attribute { attribute, operator, values, .. } = test else { return None };
    (attribute == ATTRIBUTE && matches!(operator, Operator::IsOneOf | Operator::IsNoneOf)).then_some(values)
}

pub(crate) fn named_in<'a>(rules: impl IntoIterator<Item = &'a Rule>) -> BTreeSet<&'a str> {
    let conditions = rules.into_iter().flat_map(|rule| &rule.conditions);
    conditions.filter_map(|condition| listed(&condition.test)).flatten().map(String::as_str).collect()
}
