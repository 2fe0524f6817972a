//! The two forms in which scrapers read metrics: OpenMetrics, and the older text format of Prometheus for those who do not ask
//! for it.
//!
//! They differ in what stands above the samples: the older one calls a counter by the name of its sample, and knows neither
//! infos nor units.

/// A form that metrics can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Who asks for it.
    OpenMetrics,
    /// Everybody else.
    Prometheus,
}

impl Format {
    /// By what a scraper accepts.
    pub fn of(accept: Option<&str>) -> Self {
        match accept {
            Some(accept) if accept.contains("application/openmetrics-text") => Self::OpenMetrics,
            _ => Self::Prometheus,
        }
    }

    /// Its media type.
    pub fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
        }
    }

    /// This form of what was written as OpenMetrics.
    pub(super) fn convert(self, text: String) -> String {
        match self {
            Self::OpenMetrics => text,
            Self::Prometheus => prometheus(&text),
        }
    }
}

fn prometheus(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    // It stands before the line that says what the name becomes.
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
    fn scrapers_get_what_they_ask_for() {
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
    fn a_counter_is_called_by_its_sample() {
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
