//! Finds the topics that a copier's problem names, so that nobody reads of one that they may not describe.
//!
//! A problem is free text, also from copiers of earlier releases.

use thalweg_types::TopicName;

/// After one of these, `topic` is not followed by a name.
const DETERMINERS: [&str; 8] = ["a", "another", "any", "each", "its", "no", "the", "this"];

/// The words that may name a topic: one that `exists` here, one that follows `topic`, and a partition's. The last two may exist only
/// at the source.
pub fn topics_in(problem: &str, exists: impl Fn(&str) -> bool) -> Vec<&str> {
    let words = problem.split_whitespace().map(|word| {
        let word = word.trim_start_matches(['`', '"', '\'', '(']);
        word.trim_end_matches(['`', '"', '\'', ')', ',', ';', ':', '.'])
    });
    let (mut names, mut before) = (Vec::new(), ["", ""]);
    for word in words {
        let is_announced = before[1] == "topic" && !DETERMINERS.contains(&before[0]);
        let partition = word.rsplit_once('-').filter(|(_, index)| index.parse::<u32>().is_ok());
        names.extend(match partition {
            _ if is_announced || exists(word) => Some(word),
            partition => partition.map(|(topic, _)| topic),
        });
        before = [before[1], word];
    }
    names.retain(|name| name.parse::<TopicName>().is_ok());
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found_in_every_form_and_other_words_are_not() {
        for (problem, expected) in [
            ("topic new: it has no leader; exclude the topic in the file", &["new"][..]),
            ("offsets wait: new-v2-3 is behind; kafka-1:9092 is silent", &["new-v2"]),
            ("run `thalweg mirror recopy FILE orders`. See (orders-0).", &["orders", "orders"]),
            ("topic year-2026 has halted", &["year-2026"]),
            ("cannot list the groups", &[]),
        ] {
            assert_eq!(topics_in(problem, |name| name == "orders"), expected, "{problem}");
        }
    }
}
