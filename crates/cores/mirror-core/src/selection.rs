//! The topics and groups that a mirror is about.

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

    /// The included patterns that match none of `names`, which are often misspelt.
    pub fn unused<'a>(&self, names: impl Iterator<Item = &'a str> + Clone) -> Vec<&str> {
        let is_unused = |pattern: &&str| !names.clone().any(|name| matches(pattern, name));
        self.included.iter().map(String::as_str).filter(is_unused).collect()
    }
}

impl Selection {
    /// Each cluster has its own internal topics, whose names begin with two underscores.
    pub fn has_topic(&self, name: &str) -> bool {
        !name.starts_with("__") && self.topics.matches(name)
    }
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
