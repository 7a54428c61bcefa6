//! The decisions and the stored records, by example and on random histories.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::prelude::*;

use super::*;

/// A state and the log that it came from.
#[derive(Default)]
struct Registry {
    state: State,
    log: Vec<(String, Option<Vec<u8>>)>,
    loss: Option<Loss>,
    unix_seconds: i64,
}

fn schema(text: &str, references: Vec<Reference>) -> Arc<Stored> {
    let fingerprint = format!("{text}{references:?}");
    Arc::new(Stored {
        guid: format!("guid of {fingerprint}"),
        normalized_fingerprint: fingerprint.to_lowercase(),
        fingerprint,
        format: "AVRO".to_owned(),
        text: text.to_owned(),
        references,
    })
}

fn registration(subject: &str, text: &str) -> Registration {
    Registration {
        subject: subject.into(),
        schema: schema(text, vec![]),
        normalizes: false,
        number: None,
        imported: None,
    }
}

fn imported(subject: &str, text: &str, id: Id, version: i32) -> Registration {
    let imported = Imported { id, has_guid: true, is_deleted: false };
    Registration { number: Some(version), imported: Some(imported), ..registration(subject, text) }
}

impl Registry {
    fn commit<T>(&mut self, decision: Result<Decision<T>, Refusal>) -> Result<T, u32> {
        let Decision { entries, result, .. } = decision.map_err(|refusal| refusal.code())?;
        for entry in entries {
            self.log.push((entry.key(), entry.value()));
            self.state.apply(entry);
        }
        Ok(result)
    }

    /// The version and the id.
    fn register(&mut self, registration: &Registration) -> Result<(i32, Id), u32> {
        let decision =
            self.state.decide_register(registration, self.loss.as_ref(), self.unix_seconds);
        self.commit(decision).map(|(number, it)| (number, it.id))
    }

    fn add(&mut self, subject: &str, text: &str) -> Result<(i32, Id), u32> {
        self.register(&registration(subject, text))
    }

    fn add_referrer(&mut self, subject: &str, text: &str, to: &str) -> Result<(i32, Id), u32> {
        let (version, found) =
            self.state.version(to, Which::Latest, Deleted::Shown).map_err(|it| it.code())?;
        let reference = Reference { name: to.into(), subject: to.into(), version, id: found.id };
        self.register(&Registration {
            schema: schema(text, vec![reference]),
            ..registration(subject, text)
        })
    }

    /// Version 0 is the whole subject.
    fn delete(&mut self, subject: &str, version: i32, is_permanent: bool) -> Result<Vec<i32>, u32> {
        let deletion =
            Deletion { subject: subject.into(), which: Which::of(version).ok(), is_permanent };
        self.commit(self.state.decide_delete(&deletion))
    }

    fn set_mode(&mut self, subject: &str, mode: Mode, is_forced: bool) -> Result<Settings, u32> {
        let change = SettingsChange {
            subject: subject.into(),
            mode: Some(Some(mode)),
            is_forced,
            ..Default::default()
        };
        self.commit(self.state.decide_settings(&change))
    }

    fn set_level(&mut self, subject: &str, level: Option<Level>) -> Result<Settings, u32> {
        let change =
            SettingsChange { subject: subject.into(), level: Some(level), ..Default::default() };
        self.commit(self.state.decide_settings(&change))
    }

    /// The state after all that compaction may remove is gone.
    fn compacted(&self) -> State {
        let last: BTreeMap<_, _> = self.log.iter().cloned().collect();
        let mut state = State::default();
        for (key, value) in last.iter().rev().filter(|(_, value)| value.is_some()) {
            state.apply(Entry::decode(key.as_bytes(), value.as_deref()).expect("a known kind"));
        }
        state
    }
}

#[test]
fn equal_schemas_have_one_id_and_are_written_once() {
    let mut registry = Registry::default();
    assert_eq!(registry.add("a", "x"), Ok((1, 1)));
    assert_eq!(registry.add("a", "y"), Ok((2, 2)));
    assert_eq!(registry.add("b", "y"), Ok((1, 2)));
    assert_eq!(registry.add("a", "x"), Ok((1, 1)));
    assert_eq!(
        registry.register(&Registration { normalizes: true, ..registration("a", "X") }),
        Ok((1, 1))
    );
    assert_eq!(registry.log.len(), 5);
}

#[test]
fn a_hard_delete_follows_a_soft_one_and_frees_no_id() {
    let mut registry = Registry::default();
    registry.add("a", "x").unwrap();
    registry.add("a", "y").unwrap();
    assert_eq!(registry.delete("a", 2, true), Err(40407));
    assert_eq!(registry.delete("a", -1, false), Ok(vec![2]));
    assert_eq!(registry.delete("a", 2, false), Err(40406));
    assert_eq!(registry.delete("a", 0, true), Err(40405));
    assert_eq!(registry.delete("a", 0, false), Ok(vec![1]));
    assert_eq!(registry.delete("a", 0, false), Err(40404));
    assert_eq!(registry.delete("a", 0, true), Ok(vec![1, 2]));
    assert_eq!(registry.delete("a", 0, true), Err(40401));
    assert_eq!(registry.state.schema(2).unwrap().text, "");
    assert_eq!(registry.add("a", "z"), Ok((1, 3)));
    assert_eq!(registry.add("a", "y"), Ok((2, 2)));
    assert_eq!(registry.state.schema(2).unwrap().text, "y");
}

#[test]
fn a_version_stays_while_even_a_soft_deleted_schema_refers_to_it() {
    let mut registry = Registry::default();
    registry.add("common", "x").unwrap();
    registry.add_referrer("a", "y", "common").unwrap();
    registry.delete("a", 0, false).unwrap();
    assert_eq!(registry.delete("common", 1, false), Err(42206));
    registry.delete("a", 0, true).unwrap();
    assert_eq!(registry.delete("common", 1, false), Ok(vec![1]));
    assert_eq!(registry.add_referrer("a", "y", "common"), Err(42201));
}

#[test]
fn the_level_names_the_versions_to_check_against() {
    let mut registry = Registry::default();
    for text in ["x", "y", "z", "deleted"] {
        registry.add("a", text).unwrap();
    }
    registry.delete("a", 4, false).unwrap();
    let mut checked = |subject, level| {
        registry.set_level(subject, level).unwrap();
        let decision = registry.state.decide_register(&registration("a", "new"), None, 0).unwrap();
        decision.checks.iter().map(|check| check.version).collect::<Vec<_>>()
    };
    assert_eq!(checked("", None), [3]);
    assert_eq!(checked("", Some(Level::FullTransitive)), [3, 2, 1]);
    assert_eq!(checked("a", Some(Level::None)), [0; 0]);
    assert_eq!(checked("a", None), [3, 2, 1]);
}

#[test]
fn an_import_keeps_ids_and_never_changes_a_meaning() {
    let mut registry = Registry::default();
    registry.add("a", "x").unwrap();
    assert_eq!(registry.register(&imported("b", "y", 40, 7)), Err(42205));
    assert_eq!(registry.set_mode("", Mode::Import, false), Err(42205));
    registry.set_mode("", Mode::Import, true).unwrap();
    assert_eq!(registry.register(&imported("b", "y", 40, 7)), Ok((7, 40)));
    assert_eq!(registry.register(&imported("b", "y", 41, 8)), Ok((8, 41)));
    assert_eq!(registry.register(&imported("b", "z", 1, 9)), Err(42205));
    assert_eq!(registry.register(&imported("b", "z", 42, 7)), Err(42205));
    assert_eq!(registry.add("b", "z"), Err(42205));
    registry.set_mode("", Mode::ReadOnly, false).unwrap();
    assert_eq!(registry.register(&imported("b", "y", 40, 7)), Ok((7, 40)));
    assert_eq!(registry.add("a", "x"), Ok((1, 1)));
    assert_eq!(registry.delete("a", 1, false), Err(42205));
    registry.set_mode("", Mode::ReadWrite, false).unwrap();
    assert_eq!(registry.add("b", "z"), Ok((9, 42)));
}

#[test]
fn two_restores_of_a_log_that_is_ahead_of_the_clock_give_different_ids() {
    let first_id = |seconds_later: i64| {
        let loss = Some(Loss { cluster: seconds_later.to_string(), epoch: 0 });
        let unix_seconds = 1_800_000_000 + seconds_later;
        let mut registry = Registry { loss, unix_seconds, ..Registry::default() };
        registry.commit(registry.state.decide_reserve(Some(100_000_000), 0)).unwrap();
        registry.add("a", "x").unwrap().1
    };
    assert_eq!([0, 600].map(first_id), [100_014_401, 100_015_001]);
}

#[test]
fn a_reserved_id_is_never_given_but_can_be_imported() {
    let mut registry = Registry::default();
    let mut reserve = |id_max| registry.commit(registry.state.decide_reserve(id_max, 0));
    assert_eq!([Some(40), Some(7), None].map(&mut reserve), [Ok(40), Ok(40), Ok(20_000)]);
    assert_eq!([Some(-1), Some(Id::MAX)].map(reserve), [Err(42205); 2]);
    assert_eq!(registry.add("a", "x"), Ok((1, 20_001)));
    registry.set_mode("", Mode::Import, true).unwrap();
    assert_eq!(registry.register(&imported("b", "y", 40, 1)), Ok((1, 40)));
}

#[test]
fn a_registration_may_name_its_version() {
    let mut registry = Registry::default();
    let mut add =
        |text, number| registry.register(&Registration { number, ..registration("a", text) });
    assert_eq!(add("x", Some(2)), Err(42201));
    assert_eq!(add("x", Some(1)), Ok((1, 1)));
    assert_eq!(add("x", Some(1)), Ok((1, 1)));
    assert_eq!(add("y", Some(1)), Err(42201));
    assert_eq!(add("x", Some(2)), Ok((2, 1)));
}

#[test]
fn a_full_registry_takes_nothing_new_until_something_is_deleted() {
    let mut registry = Registry::default();
    registry.add("a", "x").unwrap();
    let large =
        Stored { text: "x".repeat(STATE_BYTES_MAX - 1500), ..Stored::clone(&schema("x", vec![])) };
    registry.state.apply(Entry::Schema(1, Arc::new(large)));
    assert_eq!(registry.add("b", "y"), Err(42209));
    registry.delete("a", 0, false).unwrap();
    registry.delete("a", 0, true).unwrap();
    assert_eq!(registry.add("b", "y"), Ok((1, 2)));
}

#[test]
fn stored_records_keep_their_bytes() {
    let records = [
        (
            "schema/7",
            r#"{"guid":"g","fingerprint":"f","normalized_fingerprint":"n","format":"AVRO","text":"\"int\"","references":[{"name":"a.B","subject":"b","version":2,"id":3}]}"#,
        ),
        ("version/2/a/b", r#"{"id":7,"deleted":true}"#),
        ("settings/", r#"{"level":"FULL_TRANSITIVE","mode":"READONLY"}"#),
        ("settings/a", r#"{"level":null,"mode":null,"normalize":true}"#),
        ("reserved/", "40"),
        ("reserved/7/cluster", "31000000"),
    ];
    for (key, value) in records {
        let entry = Entry::decode(key.as_bytes(), Some(value.as_bytes())).unwrap();
        assert_eq!((entry.key(), entry.value()), (key.to_owned(), Some(value.into())));
    }
    assert_eq!(Entry::decode(b"later/1", Some(b"{}")), None);
}

proptest! {
    /// A loss keeps any beginning of the log. Elections may follow each other within a second, but a restore takes a few minutes.
    #[test]
    fn no_id_is_given_twice_whatever_the_log_loses(
        steps in prop::collection::vec((0..8_u8, 0..100_usize), 1..60),
    ) {
        let mut registry = Registry { unix_seconds: 1_800_000_000, ..Registry::default() };
        let (mut given, mut cluster, mut epoch) = (BTreeSet::new(), 0, 0);
        registry.commit(registry.state.decide_reserve(Some(100_000), 0)).unwrap();
        // Batches are kept or lost whole.
        let (mut ends, mut restored) = (vec![0, 1], 0);
        for (step, (kind, kept)) in steps.into_iter().enumerate() {
            match kind {
                0 => (cluster, epoch) = (cluster + 1, 0),
                1 | 2 => epoch += 1 + step as i32 % 3,
                _ => {
                    let (_, id) = registry.add("a", &step.to_string()).unwrap();
                    prop_assert!(given.insert(id), "{id} is given twice");
                    ends.push(registry.log.len());
                    continue;
                }
            }
            ends.truncate(1 + kept % ends.len());
            registry.log.truncate(ends[ends.len() - 1]);
            // The epochs protect the ids within one second. Across clusters only the clock can.
            if kind == 0 || ends.len() < restored {
                registry.unix_seconds += 100;
            }
            if kind == 0 {
                restored = ends.len();
            }
            registry.state = registry.compacted();
            registry.loss = Some(Loss { cluster: cluster.to_string(), epoch });
        }
    }

    #[test]
    fn no_history_gives_an_id_two_meanings_or_breaks_a_reference(
        steps in prop::collection::vec((0..8_u8, 0..3_usize, 0..3_usize, 0..4_i32), 1..80),
    ) {
        let (mut registry, mut meanings) = (Registry::default(), BTreeMap::new());
        for (kind, one, other, number) in steps {
            let (subject, other, text) = (["a", "b", "c"][one], ["a", "b", "c"][other], number.to_string());
            let _ = match kind {
                0 | 1 => registry.add(subject, &text).map(drop),
                2 => registry.add_referrer(subject, &text, other).map(drop),
                3 | 4 => registry.delete(subject, number, false).map(drop),
                5 => registry.delete(subject, number, true).map(drop),
                6 => registry.set_mode(subject, if number == 0 { Mode::Import } else { Mode::ReadWrite }, true).map(drop),
                _ => registry.register(&imported(subject, other, number + 1, number)).map(drop),
            };
            let state = &registry.state;
            for (id, stored) in (1..=state.id_max()).filter_map(|id| Some((id, state.schema(id)?))) {
                let meaning = (stored.fingerprint.clone(), stored.guid.clone());
                prop_assert_eq!(&*meanings.entry(id).or_insert_with(|| meaning.clone()), &meaning);
                prop_assert_eq!(stored.text.is_empty(), state.uses(id).next().is_none());
                for it in &stored.references {
                    let found = state.version(&it.subject, Which::Number(it.version), Deleted::Shown);
                    prop_assert_eq!(found.map(|(_, version)| version.id), Ok(it.id));
                }
            }
        }
        prop_assert_eq!(registry.compacted(), registry.state);
    }
}
