//! The topics and groups that a mirror is about.

use thalweg_types::RETURN_GROUP;

use crate::configs::REPARTITION_ENDINGS;

/// Names, in which `*` stands for any run of characters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Patterns {
    pub included: Vec<String>,
    pub excluded: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selection {
    pub topics: Patterns,
    pub groups: Patterns,
}

impl Patterns {
    pub fn all() -> Self {
        Self { included: vec!["*".to_owned()], excluded: Vec::new() }
    }

    pub fn matches(&self, name: &str) -> bool {
        let any = |patterns: &[String]| patterns.iter().any(|pattern| matches(pattern, name));
        any(&self.included) && !any(&self.excluded)
    }

    /// Whether somebody has left the name out on purpose.
    pub fn excludes(&self, name: &str) -> bool {
        self.excluded.iter().any(|pattern| matches(pattern, name))
    }

    /// The included patterns that match none of `names`, which are often misspelt.
    pub fn unused<'a>(&self, names: impl Iterator<Item = &'a str> + Clone) -> Vec<&str> {
        let is_unused = |pattern: &&str| !names.clone().any(|name| matches(pattern, name));
        self.included.iter().map(String::as_str).filter(is_unused).collect()
    }

    /// The patterns that would match more of `names` if their `.*` meant what it does to MirrorMaker. Each comes with such a name, and
    /// with whether it matches any name as it is.
    pub fn misread<'a>(
        &self,
        names: impl Iterator<Item = &'a str> + Clone,
    ) -> Vec<(&str, &'a str, bool)> {
        let dotted = self.included.iter().chain(&self.excluded).filter(|it| it.contains(".*"));
        let misread = dotted.filter_map(|pattern| {
            let meant = pattern.replace(".*", "*");
            let name = names.clone().find(|it| matches(&meant, it) && !matches(pattern, it))?;
            Some((pattern.as_str(), name, names.clone().any(|it| matches(pattern, it))))
        });
        misread.collect()
    }
}

impl Selection {
    /// Each cluster has its own internal topics, whose names begin with two underscores.
    pub fn has_topic(&self, name: &str) -> bool {
        !name.starts_with("__") && self.topics.matches(name)
    }

    /// Old clients commit under the empty id, which names no group here.
    pub fn has_group(&self, id: &str) -> bool {
        !id.is_empty() && id != RETURN_GROUP && self.groups.matches(id)
    }
}

/// The group whose Kafka Streams application keeps its state or its intermediate records in `topic`. Streams begins such a name with the
/// group's id, and one id may begin with another.
pub fn application_of<'a>(topic: &str, groups: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    REPARTITION_ENDINGS.iter().chain(&["-changelog"]).find(|it| topic.ends_with(*it))?;
    let owns = |id: &&str| topic.strip_prefix(id).is_some_and(|rest| rest.starts_with('-'));
    groups.filter(owns).max_by_key(|id| id.len())
}

fn matches(pattern: &str, name: &str) -> bool {
    let Some((head, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, tail) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = name.strip_prefix(head).and_then(|name| name.strip_suffix(tail));
    let after = |inner| {
        middle.split('*').try_fold(inner, |left: &str, part| Some(left.split_once(part)?.1))
    };
    inner.and_then(after).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dot_before_a_star_is_named_only_where_it_makes_a_difference() {
        let patterns = Patterns { included: vec!["shop.*".into()], excluded: vec!["pii.*".into()] };
        let names = ["shop.orders", "pii-customers"];
        assert_eq!(patterns.misread(names.into_iter()), [("pii.*", "pii-customers", false)]);
    }

    #[test]
    fn an_internal_topic_belongs_to_the_longest_id_that_begins_it() {
        let of = |topic| application_of(topic, ["words", "words-v2", "word"].into_iter());
        assert_eq!(of("words-totals-changelog"), Some("words"));
        assert_eq!(of("words-v2-by-key-repartition"), Some("words-v2"));
        assert_eq!([of("words-output"), of("wordsmith-changelog")], [None, None]);
    }

    #[test]
    fn a_star_stands_for_any_run_and_the_rest_is_literal() {
        for (pattern, name) in
            [("*", "a"), ("a.b", "a.b"), ("a*", "a"), ("a*b*c", "a-b-b-c"), ("*b*", "b")]
        {
            assert!(matches(pattern, name), "{pattern} {name}");
        }
        for (pattern, name) in
            [("a", "ab"), ("a.b", "axb"), ("a*a", "a"), ("a*b*c", "ac"), ("A*", "a")]
        {
            assert!(!matches(pattern, name), "{pattern} {name}");
        }
    }
}
