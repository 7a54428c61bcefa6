//! Which name belongs where. A `|` stands for the cursor.

use super::slot::{Change, Kind, Owner};
use super::*;

fn line(text: &str) -> Option<CommandLine> {
    let (before, after) = text.split_once('|').unwrap();
    CommandLine::parse(before, after)
}

fn slot(text: &str) -> Option<Slot> {
    Slot::at_cursor(&line(&format!("thalweg {text}"))?)
}

#[test]
fn each_argument_takes_its_kind_of_name() {
    for (text, kind) in [
        ("consume a b|", Some(Kind::Topic)),
        ("--profile topic produce b| < in 2>&1", Some(Kind::Topic)),
        ("topic add-partitions b|", Some(Kind::Topic)),
        ("acl allow ann read --topic=b|", Some(Kind::Topic)),
        ("config describe topic a b|", Some(Kind::Topic)),
        ("topic create b|", Some(Kind::Unlisted)),
        ("topic restore b|", Some(Kind::DeletedTopic)),
        ("cluster reassign b|", Some(Kind::Partition)),
        ("consume t -gb|", Some(Kind::Group)),
        ("group reset --to nonsense 'b|", Some(Kind::Group)),
        ("config set group b|", Some(Kind::Group)),
        ("consume t --queue b|", Some(Kind::Queue)),
        ("queue describe b|", Some(Kind::Queue)),
        ("dlq redrive b|", Some(Kind::Queue)),
        ("--profile b|", Some(Kind::Profile)),
        ("topic list --profile b|", Some(Kind::Profile)),
        ("profile use b|", Some(Kind::Profile)),
        ("topic create t -c b|", Some(Kind::Config(Owner::Topic, Change::Set))),
        ("config unset group g b|", Some(Kind::Config(Owner::Group, Change::Unset))),
        ("config append cluster b|", Some(Kind::Config(Owner::AllBrokers, Change::Items))),
        ("config set b|", None),
        ("topic b|", None),
        ("consume --fo|", None),
        ("consume t --output b|", None),
        ("consume t > b|", None),
        ("apply b|", None),
        ("help consume b|", None),
    ] {
        let found = slot(text).map(|slot| (slot.kind, slot.prefix));
        assert_eq!(found, kind.map(|kind| (kind, "b".to_owned())), "{text}");
    }
}

#[test]
fn no_cluster_is_asked_if_its_flags_may_be_unread() {
    for (text, is_asked) in [
        ("topic add-partitions | -b host:1", true),
        ("consume | --typo -b host:1", false),
        ("consume | -b $(cat address)", false),
    ] {
        assert_eq!(slot(text).unwrap().matches.is_some(), is_asked, "{text}");
    }
}

#[test]
fn words_lose_their_quotes_and_nothing_is_run() {
    let parsed = line(r#"A=1 thalweg a\ b '$PATH' "\$\x" "${PATH}" $(c) "d|e" f"#).unwrap();
    let path = env::var("PATH").unwrap();
    assert_eq!(parsed.words, ["thalweg", "a b", "$PATH", r"$\x", &path, "$(c)", "d", "f"]);
    assert_eq!(parsed.typed(), "d");
}

#[test]
fn an_addition_is_quoted_for_what_is_open() {
    for (open, text, quoted) in [
        ("", "$(a b)*!ü", Some(r"\$\(a\ b\)\*\!ü")),
        (r"\", " b", Some(" b")),
        ("'", "$(a b)", Some("$(a b)")),
        ("'", "it's", None),
        ("\"", "$(a) `b`", Some(r"\$(a) \`b\`")),
        ("\"", "!!", None),
    ] {
        assert_eq!(line(&format!("thalweg a{open}|")).unwrap().quoted(text).as_deref(), quoted);
    }
}

#[test]
fn a_long_list_is_cut_without_lengthening_its_common_start() {
    let candidates = bounded((0..10_000).map(|number| format!("t{number:04}")).collect());
    assert_eq!(candidates.len(), CANDIDATES_MAX);
    assert_eq!([&candidates[0], &candidates[CANDIDATES_MAX - 1]], ["t0000", "t9999"]);
}
