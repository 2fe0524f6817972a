//! Exports released metrics a second time under better names, with label values in `snake_case`.

/// The released name, and its alias. Counters are named without `_total`.
const ALIASES: [(&str, &str); 6] = [
    ("meridian_admission_given_back", "meridian_admission_refunded"),
    ("meridian_grpc_streams", "meridian_config_streams"),
    ("meridian_grpc_streams_refused", "meridian_config_streams_refused"),
    ("meridian_listener_refused", "meridian_listener_rejected"),
    ("meridian_render_cache_asked", "meridian_render_cache_requests"),
    ("meridian_render_cache_made", "meridian_render_cache_misses"),
];

/// Adds the aliases to OpenMetrics text, and names them in the help of the released metrics.
pub(super) fn add(text: &str) -> String {
    let (mut out, mut copies, mut alias) = (String::with_capacity(text.len()), String::new(), None);
    for line in text.lines().filter(|line| *line != "# EOF") {
        out.push_str(line);
        if let Some(help) = line.strip_prefix("# HELP ") {
            alias = ALIASES.iter().find(|(released, _)| help.split(' ').next() == Some(released));
            out.extend(alias.map(|(_, better)| format!(" (prefer {better})")));
        }
        out.push('\n');
        if let Some((released, better)) = alias {
            let line = line.replacen(released, better, 1);
            let (series, rest) = line.split_at(line.rfind("\"} ").unwrap_or(0));
            copies.extend([&snake_case(series), rest, "\n"]);
        }
    }
    out + &copies + "# EOF\n"
}

fn snake_case(text: &str) -> String {
    let mut out = String::new();
    for letter in text.chars() {
        if letter.is_ascii_uppercase() && !out.ends_with('"') {
            out.push('_');
        }
        out.push(letter.to_ascii_lowercase());
    }
    out
}

#[cfg(test)]
mod tests {
    #[test]
    fn alias_copies_one_family_with_snake_case_labels() {
        let family = |name: &str, help: &str, reason: &str| {
            format!("# HELP {name} {help}\n# TYPE {name} counter\n{name}_total{{reason=\"{reason}\"}} 2\n")
        };
        let released = |help| family("meridian_listener_refused", help, "HandshakeLate");
        let other = family("meridian_listener_refused_twice", "Other.", "TooSlow");
        let alias = family("meridian_listener_rejected", "Closed.", "handshake_late");
        assert_eq!(
            super::add(&(released("Closed.") + &other + "# EOF\n")),
            released("Closed. (prefer meridian_listener_rejected)") + &other + &alias + "# EOF\n"
        );
    }
}
