//! The two text formats of `/metrics`, and which of them a scraper wants.

use std::collections::HashMap;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    OpenMetrics,
    /// Prometheus's own, version 0.0.4.
    Prometheus,
}

impl Format {
    /// By an `Accept` header. OpenMetrics unless plain text is preferred.
    pub(crate) fn accepted(accept: &str) -> Self {
        let plain = quality(accept, "text/plain").max(quality(accept, "text/*"));
        if plain > quality(accept, "application/openmetrics-text") {
            Self::Prometheus
        } else {
            Self::OpenMetrics
        }
    }

    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
        }
    }

    pub(crate) fn convert(self, open_metrics: String) -> String {
        match self {
            Self::OpenMetrics => open_metrics,
            Self::Prometheus => to_prometheus(&open_metrics),
        }
    }
}

/// The highest `q` that the header gives a media type by name; 0 if it is not named.
fn quality(accept: &str, media_type: &str) -> f32 {
    let of_range = |range: &str| {
        let mut parts = range.split(';').map(str::trim);
        parts.next().filter(|name| name.eq_ignore_ascii_case(media_type))?;
        Some(parts.find_map(|part| part.strip_prefix("q=")?.parse().ok()).unwrap_or(1.0))
    };
    accept.split(',').filter_map(of_range).fold(0.0, f32::max)
}

/// Samples are the same in both. The older format names a family as its samples are named, and has no units and no end mark.
fn to_prometheus(text: &str) -> String {
    let kinds: HashMap<_, _> =
        text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' ')).collect();
    let mut converted = String::with_capacity(text.len());
    for line in text.lines() {
        let Some(comment) = line.strip_prefix("# ") else {
            converted.extend([line, "\n"]);
            continue;
        };
        let mut words = comment.splitn(3, ' ');
        let (Some(keyword @ ("HELP" | "TYPE")), Some(name), Some(rest)) =
            (words.next(), words.next(), words.next())
        else {
            continue;
        };
        let (suffix, kind) = match kinds.get(name).copied() {
            Some("counter") => ("_total", "counter"),
            Some("info") => ("_info", "gauge"),
            Some(kind @ ("gauge" | "histogram" | "summary")) => ("", kind),
            _ => ("", "untyped"),
        };
        let rest = if keyword == "TYPE" { kind } else { rest };
        converted.extend(["# ", keyword, " ", name, suffix, " ", rest, "\n"]);
    }
    converted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_text_is_for_those_who_prefer_it() {
        for accept in [
            "text/plain",
            "Text/Plain; version=0.0.4;q=0.3,*/*;q=0.1",
            "application/openmetrics-text;q=0, text/*",
        ] {
            assert_eq!(Format::accepted(accept), Format::Prometheus, "{accept}");
        }
        for accept in
            ["", "*/*", "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;q=0.3"]
        {
            assert_eq!(Format::accepted(accept), Format::OpenMetrics, "{accept}");
        }
    }

    #[test]
    fn a_counter_is_declared_under_the_name_of_its_samples() {
        let open = "# HELP a_bytes Bytes in.\n# TYPE a_bytes counter\n# UNIT a_bytes bytes\na_bytes_total 3\n# TYPE b gauge\nb 1\n# EOF\n";
        let plain = "# HELP a_bytes_total Bytes in.\n# TYPE a_bytes_total counter\na_bytes_total 3\n# TYPE b gauge\nb 1\n";
        assert_eq!(to_prometheus(open), plain);
    }
}
