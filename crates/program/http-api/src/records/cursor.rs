//! How far a reader has come in each partition, written as `0:17,1:5`.

use std::collections::BTreeMap;
use std::fmt;

/// The next offset of each partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Cursor(pub(super) BTreeMap<i32, i64>);

impl Cursor {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let position = |item: &str| {
            let (partition, offset) = item.trim().split_once(':')?;
            Some((partition.parse().ok()?, offset.parse().ok()?))
                .filter(|(p, o)| *p >= 0 && *o >= 0)
        };
        text.split(',').map(position).collect::<Option<_>>().map(Self)
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, (partition, offset)) in self.0.iter().enumerate() {
            write!(f, "{}{partition}:{offset}", if place == 0 { "" } else { "," })?;
        }
        Ok(())
    }
}
