//! Traces across a topic, in the headers `traceparent` and `tracestate` of W3C Trace Context.

use std::io::Write as _;

use opentelemetry::Context;
use opentelemetry::trace::{
    SpanContext, SpanId, TraceContextExt as _, TraceFlags, TraceId, TraceState,
};

use crate::{Encoded, Headers, Interceptor};

const PARENT: &str = "traceparent";
const STATE: &str = "tracestate";

/// Version, trace id, span id and flags, in hexadecimal digits with hyphens between them.
const FIELD_DIGITS: [usize; 4] = [2, 32, 16, 2];
const PARENT_BYTES: usize = 55;

/// Writes the current span into each record that carries none yet.
pub(crate) struct Propagate;

impl Interceptor for Propagate {
    fn on_send(&self, record: &mut Encoded<'_>) {
        Context::map_current(|context| {
            let span = context.span();
            let span = span.span_context();
            if !span.is_valid() || record.headers().any(|it| it.name == PARENT.as_bytes()) {
                return;
            }
            record.add_header(PARENT, &write_parent(span));
            let state = span.trace_state().header();
            if !state.is_empty() {
                record.add_header(STATE, state.as_bytes());
            }
        });
    }
}

impl Headers {
    /// The span that sent the record, as the parent for the work on it. `None` without a valid `traceparent` header.
    pub fn trace_context(&self) -> Option<Context> {
        let state = self.get(STATE).and_then(|state| str::from_utf8(state).ok()?.parse().ok());
        let span = read_parent(self.get(PARENT)?, state.unwrap_or_default())?;
        Some(Context::new().with_remote_span_context(span))
    }
}

fn write_parent(span: &SpanContext) -> [u8; PARENT_BYTES] {
    let (trace, id, flags) = (span.trace_id(), span.span_id(), span.trace_flags().to_u8());
    let mut parent = [0; PARENT_BYTES];
    write!(&mut parent[..], "00-{trace}-{id}-{flags:02x}").expect("the fields have fixed widths");
    parent
}

fn read_parent(parent: &[u8], state: TraceState) -> Option<SpanContext> {
    let mut fields = str::from_utf8(parent).ok()?.trim().split('-');
    let [version, trace, span, flags] = FIELD_DIGITS.map(|digits| {
        fields.next().filter(|it| it.len() == digits && it.bytes().all(|b| b.is_ascii_hexdigit()))
    });
    // Only later versions may have more fields.
    if version? == "ff" || (version? == "00" && fields.next().is_some()) {
        return None;
    }
    let (trace, span) = (TraceId::from_hex(trace?).ok()?, SpanId::from_hex(span?).ok()?);
    let flags = TraceFlags::new(u8::from_str_radix(flags?, 16).ok()?);
    Some(SpanContext::new(trace, span, flags, true, state)).filter(SpanContext::is_valid)
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE: &str = "00-0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7-01";

    fn read(text: &str) -> Option<SpanContext> {
        read_parent(text.as_bytes(), TraceState::NONE)
    }

    #[test]
    fn a_parent_is_written_as_it_was_read() {
        let span = read(EXAMPLE).unwrap();
        assert!(span.is_sampled() && span.is_remote());
        assert_eq!(write_parent(&span), EXAMPLE.as_bytes());
    }

    #[test]
    fn a_malformed_parent_is_ignored() {
        let no_span = EXAMPLE.replace("00f067aa0ba902b7", "0000000000000000");
        for text in ["", &EXAMPLE[1..], &EXAMPLE[..52], &format!("{EXAMPLE}-x"), &no_span] {
            assert_eq!(read(text), None, "{text}");
        }
    }
}
