//! The topics in the order of each column. An order is worked out once in a round, for the first page that needs it.

use std::sync::OnceLock;

use memchr::memmem::Finder;

use super::rates::{TopicTraffic, Traffic};

type Figure = fn(&TopicTraffic) -> Option<f64>;

/// The first is the order by name.
const FIGURES: [(&str, Figure); 8] = [
    ("Topic", |_| None),
    ("Partitions", |topic| Some(topic.partitions.len() as f64)),
    ("Replicas", |topic| Some(topic.replica_count as f64)),
    ("Records", |topic| Some(topic.record_count? as f64)),
    ("Size", |topic| Some(topic.size_bytes? as f64)),
    ("Record rate", |topic| topic.rates.records),
    ("Byte rate", |topic| topic.rates.bytes),
    ("Read rate", |topic| topic.read_rates.bytes),
];

/// For each column, its order and the reverse of that.
#[derive(Default)]
pub(crate) struct Orders([[OnceLock<Order>; 2]; FIGURES.len()]);

/// A line for each name. One search through all of it is far faster than one for each name.
pub(crate) struct Order {
    names: String,
    in_lower_case: String,
}

impl Orders {
    /// The largest first, and then by name.
    pub(crate) fn by(&self, column: &str, is_reversed: bool, traffic: &Traffic) -> &Order {
        let index = FIGURES.iter().position(|(name, _)| *name == column).unwrap_or(0);
        self.0[index][usize::from(is_reversed)].get_or_init(|| {
            let figure = |topic| FIGURES[index].1(topic).unwrap_or(-1.0);
            let mut all: Vec<_> =
                traffic.topics.iter().map(|(name, it)| (figure(it), name)).collect();
            all.sort_unstable_by(|one, other| other.0.total_cmp(&one.0).then(one.1.cmp(other.1)));
            if is_reversed {
                all.reverse();
            }
            Order::of(all.into_iter().map(|(_, name)| name.as_str()))
        })
    }
}

impl Order {
    fn of<'a>(names: impl Iterator<Item = &'a str>) -> Self {
        let names: String = names.flat_map(|name| [name, "\n"]).collect();
        Self { in_lower_case: names.to_ascii_lowercase(), names }
    }

    /// `part` is in lower case.
    pub(crate) fn containing<'a>(&'a self, part: &'a str) -> impl Iterator<Item = &'a str> {
        let finder = Finder::new(part);
        let mut end = if part.contains('\n') { self.names.len() } else { 0 };
        std::iter::from_fn(move || {
            let found = end + finder.find(&self.in_lower_case.as_bytes()[end..])?;
            let start = self.names[..found].rfind('\n').map_or(0, |at| at + 1);
            end = found + self.names[found..].find('\n')? + 1;
            Some(&self.names[start..end - 1])
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_finds_what_a_look_at_each_name_would(names in vec("[abA.]{1,4}", 0..8), part in "[abä.\n]{0,2}") {
            let order = Order::of(names.iter().map(String::as_str));
            let expected = names.iter().filter(|name| name.to_lowercase().contains(&part));
            prop_assert!(order.containing(&part).eq(expected));
        }
    }
}
