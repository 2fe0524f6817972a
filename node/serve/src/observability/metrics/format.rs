//! The text formats of a scrape: OpenMetrics on request, and otherwise the Prometheus format.
//!
//! The Prometheus format names a counter after its sample, and has neither infos nor units.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    OpenMetrics,
    Prometheus,
}

impl Format {
    /// Chooses by the `accept` header.
    pub fn of(accept: Option<&str>) -> Self {
        match accept {
            Some(accept) if accept.contains("application/openmetrics-text") => Self::OpenMetrics,
            _ => Self::Prometheus,
        }
    }

    pub fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
        }
    }

    /// Converts OpenMetrics text to this format.
    pub(super) fn convert(self, text: String) -> String {
        match self {
            Self::OpenMetrics => text,
            Self::Prometheus => prometheus(&text),
        }
    }
}

fn prometheus(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    // HELP precedes TYPE, which determines the name.
    let mut help = "";
    for line in text.lines() {
        if let Some(described) = line.strip_prefix("# HELP ") {
            help = described.split_once(' ').map_or("", |(_, help)| help);
        } else if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|line| line.split_once(' '))
        {
            let (suffix, kind) = match kind {
                "counter" => ("_total", kind),
                "info" => ("_info", "gauge"),
                "unknown" => ("", "untyped"),
                _ => ("", kind),
            };
            out.extend(["# HELP ", name, suffix, " ", help, "\n# TYPE ", name, suffix, " ", kind, "\n"]);
        } else if !line.starts_with('#') {
            out.extend([line, "\n"]);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_follows_accept_header() {
        for (accept, expected) in [
            (None, Format::Prometheus),
            (Some("*/*"), Format::Prometheus),
            (Some("text/plain;version=0.0.4"), Format::Prometheus),
            (Some("application/openmetrics-text;version=1.0.0,text/plain;q=0.5"), Format::OpenMetrics),
        ] {
            assert_eq!(Format::of(accept), expected, "{accept:?}");
        }
    }

    #[test]
    fn prometheus_format_names_counter_after_sample() {
        let text = "# HELP calls Calls, finished.\n# TYPE calls counter\ncalls_total{a=\"# b\"} 1\n\
                    # HELP build What runs.\n# TYPE build info\nbuild_info{v=\"1\"} 1\n\
                    # HELP age_seconds Its age.\n# TYPE age_seconds gauge\n# UNIT age_seconds seconds\nage_seconds 2.0\n\
                    # EOF\n";
        assert_eq!(Format::OpenMetrics.convert(text.to_owned()), text);
        assert_eq!(
            Format::Prometheus.convert(text.to_owned()),
            "# HELP calls_total Calls, finished.\n# TYPE calls_total counter\ncalls_total{a=\"# b\"} 1\n\
             # HELP build_info What runs.\n# TYPE build_info gauge\nbuild_info{v=\"1\"} 1\n\
             # HELP age_seconds Its age.\n# TYPE age_seconds gauge\nage_seconds 2.0\n"
        );
    }
}
