//! Checks the hash chains of the records of `__audit`.
//!
//! It finds records that were changed, removed, added or reordered. The hashes have no key: it cannot find a chain that was rewritten from
//! some record to its end, or cut short. Comparing with a hash that was kept elsewhere does.

use std::collections::{BTreeMap, HashSet};

use thalweg_types::Offset;

use crate::event::Kind;
use crate::record::{Entry, hash, hex};

const FAULTS_MAX: usize = 100;

/// Takes the records in the order of their offsets.
#[derive(Debug, Default)]
pub struct Verifier {
    /// Whether retention has deleted records, so that a chain may begin anywhere.
    is_trimmed: bool,
    chains: BTreeMap<(String, String), ChainReport>,
    /// The start of each record's hash, to recognise one that was sent twice.
    seen: HashSet<[u8; 8]>,
    report: Report,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub record_count: u64,
    pub chains: Vec<ChainReport>,
    /// The first few.
    pub faults: Vec<Fault>,
    pub fault_count: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub struct ChainReport {
    pub node: String,
    pub id: String,
    pub first_sequence: u64,
    pub last_sequence: u64,
    pub last_hash: String,
    pub lost_count: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Fault {
    pub offset: Offset,
    pub message: String,
}

impl Verifier {
    pub fn new(log_start_offset: Offset) -> Self {
        Self { is_trimmed: log_start_offset > Offset(0), ..Self::default() }
    }

    pub fn take(&mut self, offset: Offset, value: &[u8]) {
        self.report.record_count += 1;
        let hash = hash(value);
        let start = hash.as_ref().first_chunk().expect("a hash has 32 bytes");
        if !self.seen.insert(*start) {
            return;
        }
        let checked = Entry::decode(value).map_err(|error| error.to_string());
        if let Err(message) = checked.and_then(|entry| self.link(entry, hex(&hash))) {
            self.report.fault_count += 1;
            if self.report.faults.len() < FAULTS_MAX {
                self.report.faults.push(Fault { offset, message });
            }
        }
    }

    pub fn finish(self) -> Report {
        Report { chains: self.chains.into_values().collect(), ..self.report }
    }

    /// After a fault the chain goes on from this record, so that one fault is reported once.
    fn link(&mut self, entry: Entry, hash: String) -> Result<(), String> {
        let Entry { node, chain: id, sequence, previous, count, event, .. } = entry;
        let lost_count = if event.is(Kind::Lost) { count } else { 0 };
        let fault =
            |what: &str| Err(format!("record {sequence} of {node:?}, chain {id:?}: {what}"));
        let key = (node.clone(), id.clone());
        let Some(chain) = self.chains.get_mut(&key) else {
            let (node, id) = key.clone();
            let (first_sequence, last_sequence, last_hash) = (sequence, sequence, hash);
            let chain =
                ChainReport { node, id, first_sequence, last_sequence, last_hash, lost_count };
            self.chains.insert(key, chain);
            return if sequence == 0 || self.is_trimmed {
                Ok(())
            } else {
                fault("the records before it are missing")
            };
        };
        if sequence <= chain.last_sequence {
            // Retention may have deleted a record and left its second copy.
            return if self.is_trimmed && sequence < chain.first_sequence {
                Ok(())
            } else {
                fault("it is out of order, or differs from another record of its number")
            };
        }
        let linked = match sequence - chain.last_sequence - 1 {
            0 if previous == chain.last_hash => Ok(()),
            0 => fault("it or the record before it was changed"),
            missing => fault(&format!("{missing} missing before it")),
        };
        (chain.last_sequence, chain.last_hash) = (sequence, hash);
        chain.lost_count = chain.lost_count.saturating_add(lost_count);
        linked
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::Timestamp;

    use super::*;
    use crate::event::Event;
    use crate::record::{Chain, Counted};

    type Change<'a> = dyn Fn(&mut Vec<Vec<u8>>) + 'a;

    /// Five records of each of two nodes, by turns.
    fn log() -> Vec<Vec<u8>> {
        let mut chains = [Chain::new("a".into(), 1), Chain::new("b".into(), 2)];
        let counted = |kind| Counted { time: Timestamp(7), count: 3, event: Event::new(kind) };
        let kind = |number| if number == 4 { Kind::Lost } else { Kind::Login };
        (0..10).map(|number| chains[number % 2].append(counted(kind(number)))).collect()
    }

    fn verify(start: i64, log: &[Vec<u8>]) -> Report {
        let mut verifier = Verifier::new(Offset(start));
        (start..).zip(log).for_each(|(offset, value)| verifier.take(Offset(offset), value));
        verifier.finish()
    }

    #[test]
    fn records_sent_twice_and_retention_are_no_faults() {
        let log = log();
        let resent = [&log[..6], &log[2..]].concat();
        let report = verify(0, &resent);
        let ends: Vec<_> =
            report.chains.iter().map(|it| (it.last_sequence, it.lost_count)).collect();
        assert_eq!((report.fault_count, ends), (0, vec![(4, 3), (4, 0)]));
        for start in 1..resent.len() {
            assert_eq!(verify(start as i64, &resent[start..]).faults, [], "{start}");
        }
    }

    #[test]
    fn any_record_but_the_last_of_its_chain_is_protected() {
        for index in 0..8 {
            let changes: [&Change<'_>; 4] = [
                &|log| drop(log.remove(index)),
                &|log| log.swap(index, index + 2),
                &|log| {
                    log[index] = String::from_utf8_lossy(&log[index]).replace(":7,", ":8,").into()
                },
                &|log| log.push([&log[index][..], b" "].concat()),
            ];
            for (number, change) in changes.into_iter().enumerate() {
                let mut log = log();
                change(&mut log);
                assert_ne!(verify(0, &log).fault_count, 0, "change {number} of record {index}");
            }
        }
    }

    #[test]
    fn foreign_records_are_faults_and_the_report_is_bounded() {
        let log: Vec<Vec<u8>> = (0..500).map(|number| format!("{number}").into()).collect();
        let report = verify(0, &log);
        assert_eq!((report.fault_count, report.faults.len()), (500, FAULTS_MAX));
    }
}
