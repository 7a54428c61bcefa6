//! What the requests and responses of a consumer have in common.

use thalweg_types::ErrorCode;

/// Names one request. An answer to a request that was answered or given up before changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Token(u64);

impl Token {
    pub(crate) fn raise(&mut self) -> Self {
        self.0 += 1;
        *self
    }
}

/// A code that is newer than this client counts as an unknown error.
pub fn error_code(wire: i16) -> ErrorCode {
    ErrorCode::from_code(wire).unwrap_or(ErrorCode::UnknownServerError)
}

/// Gathers neighbours of the same topic, as requests list them.
pub fn by_topic<T: PartialEq, P>(items: impl IntoIterator<Item = (T, P)>) -> Vec<(T, Vec<P>)> {
    let mut topics: Vec<(T, Vec<P>)> = Vec::new();
    for (topic, item) in items {
        match topics.last_mut() {
            Some((last, items)) if *last == topic => items.push(item),
            _ => topics.push((topic, vec![item])),
        }
    }
    topics
}

/// A size or time as a field of a request.
pub fn clamped(value: impl TryInto<i32>) -> i32 {
    value.try_into().unwrap_or(i32::MAX)
}
