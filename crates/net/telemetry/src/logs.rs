//! Log lines on standard error.

use std::io::{self, IsTerminal as _, Write, stderr};

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::ParseError;
use tracing_subscriber::util::TryInitError;
use tracing_subscriber::{
    Layer as _, fmt, layer::SubscriberExt as _, reload, util::SubscriberInitExt as _,
};

/// Form of the log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// For people; coloured when standard error is a terminal.
    Text,
    /// One JSON object per line.
    Json,
}

/// Why logging could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum InitLogsError {
    #[error("invalid log filter {filter:?}: {source}")]
    Filter { filter: String, source: ParseError },
    #[error("logging is already initialised")]
    Twice(#[from] TryInitError),
}

/// Sends the events of the whole process that pass `filter` (`info`, or `info,thalweg_storage=debug`) to standard error.
///
/// # Errors
/// A filter that does not parse, or a second call.
pub fn init_logs(format: LogFormat, filter: &str) -> Result<(), InitLogsError> {
    let parsed = EnvFilter::try_new(filter)
        .map_err(|source| InitLogsError::Filter { filter: filter.to_owned(), source })?;
    let (reloadable, handle) = reload::Layer::new(parsed);
    let lines = match format {
        LogFormat::Text => {
            fmt::layer().with_writer(|| Ordered(stderr())).with_ansi(stderr().is_terminal()).boxed()
        }
        LogFormat::Json => fmt::layer()
            .json()
            .flatten_event(true)
            .with_ansi(false)
            .with_writer(|| Ordered(stderr()))
            .boxed(),
    };
    tracing_subscriber::registry().with(reloadable).with(lines).try_init()?;
    crate::levels::install(filter, handle);
    Ok(())
}

/// Escapes the characters by which a client's text could reorder or break a line. The escapes are valid in JSON strings too.
struct Ordered<W>(W);

impl<W: Write> Write for Ordered<W> {
    /// Gets a whole event.
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let reorders = |it| matches!(it, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        let mut shown = String::with_capacity(event.len());
        for character in String::from_utf8_lossy(event).chars() {
            if reorders(character) {
                shown += &format!("\\u{:04x}", u32::from(character))
            } else {
                shown.push(character)
            }
        }
        self.0.write_all(shown.as_bytes()).map(|()| event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_reorder_its_line() {
        let mut out = Ordered(Vec::new());
        out.write_all("group=ä\u{202e}nimda\n".as_bytes()).unwrap();
        assert_eq!(out.0, "group=ä\\u202enimda\n".as_bytes());
    }
}
