//! Logs with transactions: against the model, with lost files, and at scale.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::AtomicBool;

use thalweg_env::fs::{Fault, read_whole};
use thalweg_invariants::{Mutant, Plant};
use thalweg_log_core::AbortEntry;
use thalweg_types::TransactionResult::{Abort, Commit};

use super::keyed::DELETE_RETENTION_MS;
use super::scrubbing::repair;
use super::transacting::{Transacting, fetch};
use super::*;
use crate::ReadError;
use crate::inspect::{DurableMarks, Problem, verify_folder};

/// Any mix of transactions, truncations, deletions, crashes, lost caches and time. Odd seeds compact too.
fn live(seed: u64) {
    let (mut it, random) = (Transacting::new(seed), SeededRandom::new(seed));
    let below = |bound: u64| random.next_u64() % bound;
    let (is_compacted, producer_count) = (seed % 2 == 1, [2, 5, 40][below(3) as usize]);
    it.keyed.config.cleanup_policy.compact = is_compacted;
    it.keyed.config.producer_id_expiration_ms = 2 * DELETE_RETENTION_MS;
    it.keyed.cleaner.map.bytes_max = [0, 1 << 20][below(2) as usize];
    it.keyed.configure();
    for _ in 0..200 {
        let (offsets, id) = (it.log().offsets(), below(producer_count) as i64);
        match below(50) {
            0..=17 => {
                let key = |_| ["", "a", "b", "c-", "c", "d", "e-", "f"][below(8) as usize];
                let keys = (0..=below(3)).map(key).collect::<Vec<_>>().join(" ");
                it.append((below(4) > 0).then_some(id), &keys);
            }
            18..=29 => {
                let oldest = it.log().inspect(|core| core.producers().open_transactions().next());
                let id = oldest.filter(|_| below(3) > 0).map_or(id, |(id, _)| id.0);
                it.end(id, [Abort, Commit][below(2) as usize]);
            }
            30..=34 => it.commit(),
            35 | 36 => it.cool(),
            37 => {
                let unclean = below(3) == 0;
                let kept = offsets.log_start().max(it.log().compaction().marks.cleaned.end_offset);
                let from = if unclean { kept } else { offsets.high_watermark() };
                let to = Offset(from.0 + below((offsets.log_end().0 - from.0 + 1) as u64) as i64);
                // It may be refused, if the batch at that offset begins too early.
                let _ = it.log().truncate(to, unclean);
                it.follow_log_end();
                it.check();
            }
            38 | 39 => {
                it.first_epoch.0 += 200;
                it.keyed.wait(DELETE_RETENTION_MS);
                it.log().apply_retention(it.keyed.bench.clock.agreed()).unwrap();
            }
            40 => _ = it.log().delete_records(Offset(offsets.high_watermark().0 / 2)).unwrap(),
            41..=43 => {
                it.keyed
                    .bench
                    .fs
                    .inject(it.keyed.bench.fs.operations() + below(40), Fault::PowerCut);
                match below(3) {
                    0 => _ = it.keyed.dir.write_all_behind(),
                    1 => _ = it.log().truncate(offsets.high_watermark(), false),
                    _ => _ = it.keyed.compact(),
                }
                it.reopen(SimFs::restart_after_power_cut);
                it.check();
            }
            44 | 45 => {
                let lost = it.paths(["txnindex", "txnseal", "snapshot", "none"][below(4) as usize]);
                let checkpoint = (below(4) == 0).then(|| it.keyed.dir.path().join("checkpoint"));
                it.reopen(|fs| {
                    fs.restart_after_kill();
                    lost.iter().chain(&checkpoint).for_each(|path| _ = fs.remove_file(path));
                });
                // Without the checkpoint, the log starts at its first segment again.
                it.log().move_log_start(offsets.log_start()).unwrap();
                it.keyed.dir.write_all_behind().unwrap();
                it.log().request_scrub();
                while it.keyed.dir.step_scrub() {}
                it.check();
            }
            46 => it.copy(seed).check(),
            _ => {
                it.keyed.compact();
                it.check();
            }
        }
    }
    for id in 0..producer_count {
        it.end(id as i64, Abort);
    }
    it.play("last");
    for _ in 0..2 {
        it.keyed.compact();
        it.keyed.wait(DELETE_RETENTION_MS);
    }
    it.cool();
    it.check();
    it.copy(seed).check();
    let is_left = |header: &thalweg_record::BatchHeader| {
        header.attributes.is_transactional() && !header.is_empty()
    };
    assert_eq!(it.headers().iter().any(is_left), !is_compacted);
}

#[test]
fn every_history_shows_a_reader_the_committed_records_and_no_others() {
    let count =
        std::env::var("THALWEG_COMPACTION_SEEDS").map_or(60, |count| count.parse().unwrap());
    for seed in 0..count {
        println!("seed {seed}");
        live(seed);
    }
}

#[test]
fn planted_bugs_are_found() {
    for bug in [Mutant::M22, Mutant::M39] {
        let _plant = Plant::new(bug);
        assert!(catch_unwind(|| (0..20).for_each(live)).is_err(), "{bug:?}");
    }
}

#[test]
fn a_follower_takes_the_transaction_that_kafka_stored() {
    let it = Transacting::new(1);
    let batches =
        include_bytes!("../../../../../words/record/tests/fixtures/java-transaction.batches");
    let end = it.log().append_as_follower(batches).unwrap();
    it.log().follow_high_watermark(Offset(end.0 - 1));
    assert_eq!(it.log().offsets().last_stable(), Offset(0));
    it.log().follow_high_watermark(end);
    assert_eq!(it.consume(1 << 20).unwrap(), Vec::from_iter(0..8));
}

/// Three segments. The first has an abort, the second only commits, and the third no transaction.
fn three_segments() -> Transacting {
    let mut it = Transacting::new(1);
    for steps in ["2:a|1:b|2!|3:c", "1+|3+", "d"] {
        it.play(steps);
        it.log().roll().unwrap();
    }
    it.cool();
    it
}

fn problems(it: &Transacting) -> Vec<Problem> {
    let (mut found, marks) = (Vec::new(), DurableMarks::default());
    let mut report = |finding: &crate::inspect::Finding| found.push(finding.problem.clone());
    verify_folder(&it.keyed.bench.fs, it.log().folder(), &marks, &mut report).unwrap();
    found
}

#[test]
fn only_a_segment_with_aborts_has_an_index_and_it_goes_with_the_segment() {
    let it = three_segments();
    let [index] = &it.paths("txnindex")[..] else { panic!("{:?}", it.keyed.file_names()) };
    let bytes = read_whole(&it.keyed.bench.fs, index, 100).unwrap().unwrap();
    let AbortEntry { range, stable_end } =
        AbortEntry::from_bytes(bytes.try_into().unwrap()).unwrap();
    assert_eq!(
        [range.producer_id.0, range.first_offset.0, range.last_offset.0, stable_end.0],
        [2, 0, 2, 1]
    );
    assert_eq!(it.paths("txnseal").len(), 2);

    let fetched = it.fetch(Offset(0), 1 << 20);
    it.log().delete_records(Offset::NONE).unwrap();
    it.log().apply_retention(it.keyed.bench.clock.agreed()).unwrap();
    it.keyed.dir.write_all_behind().unwrap();
    assert!(matches!(it.log().aborted_ranges(&fetched), Err(ReadError::OutOfRange { .. })));
    assert!(!it.keyed.file_names().iter().any(|name| name.contains("txn")));
}

#[test]
fn any_damage_of_an_index_or_its_seal_is_reported_and_never_shows_an_aborted_record() {
    let mut it = three_segments();
    for (extension, size) in [("txnindex", 34_usize), ("txnseal", 33)] {
        let path = it.paths(extension).remove(0);
        for at in 0..2 * size {
            let damage = |bytes: &mut Vec<u8>| match at.checked_sub(size) {
                None => bytes[at] ^= 1,
                Some(kept) => bytes.truncate(kept),
            };
            it.keyed.bench.fs.tamper(&path, damage).unwrap();
            assert_eq!(problems(&it).len(), 1, "{extension} {at}");
            // A running server has the seal in memory.
            if extension == "txnseal" || at % 2 == 0 {
                it.reopen(SimFs::restart_after_kill);
            }
            assert_eq!(it.consume(1 << 20).unwrap(), [1, 3, 6]);
            assert!(problems(&it).is_empty(), "it is rebuilt");
        }
    }
}

#[test]
fn batches_that_were_read_before_a_round_or_an_unclean_cut_are_not_judged_after_it() {
    for is_cut in [false, true] {
        let mut it = three_segments();
        let fetched = it.fetch(Offset(0), 1 << 20);
        if is_cut {
            it.log().truncate(Offset(0), true).unwrap();
            it.follow_log_end();
            it.play("a|b|c|d|e");
        } else {
            it.keyed.compact();
        }
        assert!(matches!(it.log().aborted_ranges(&fetched), Err(ReadError::Outdated { .. })));
    }
}

#[test]
fn the_first_transaction_after_a_start_does_not_make_a_reader_scan_what_is_before_it() {
    let mut it = Transacting::new(1);
    it.play("a|b");
    it.cool();
    it.reopen(SimFs::restart_after_kill);
    it.play("c|2:d|2!");
    it.cool();
    assert_eq!(
        it.paths("txnindex"),
        [it.log().folder().join(layout::file_name(Offset(3), "txnindex"))]
    );
    it.check();
}

#[test]
fn a_round_settles_transactions_and_their_markers_go_like_tombstones() {
    let mut it = Transacting::new(1);
    it.play("a|2:a b|4:b c|2!|4+|6:c|d");
    it.log().roll().unwrap();
    assert_eq!(it.keyed.compact(), 0, "the segment has an open transaction");
    it.play("6!|e");
    it.keyed.compact();
    let markers = |it: &Transacting| -> Vec<_> {
        let controls = it.headers().into_iter().filter(|it| it.attributes.is_control());
        controls.map(|it| (it.base_offset.0, it.record_count)).collect()
    };
    assert_eq!(it.consume(1 << 20).unwrap(), [0, 3, 4, 8, 10]);
    assert!(!it.headers().iter().any(|header| header.attributes.awaits_marker()));
    assert_eq!((markers(&it), it.paths("txnindex")), (vec![(5, 1), (6, 1), (9, 1)], vec![]));

    it.keyed.wait(DELETE_RETENTION_MS);
    it.keyed.compact();
    assert_eq!(markers(&it), [(5, 0), (6, 0), (9, 0)]);
    assert_eq!(it.log().compaction().marks.erased_to, Offset(10), "who lacks one copies again");
    let epoch = |it: &Transacting| {
        it.log().inspect(|core| core.producers().get(ProducerId(2)).map(|it| it.epoch))
    };
    assert_eq!(epoch(&it.copy(2)), Some(ProducerEpoch(1)), "K5");
}

#[test]
fn a_cut_cannot_take_the_marker_of_a_transaction_that_a_round_has_settled() {
    let mut it = Transacting::new(1);
    it.play("a|2:a");
    it.log().roll().unwrap();
    it.play("4:b|2+");
    assert_eq!(it.keyed.compact(), 0, "a consumer needs a batch before the open transaction");
    it.play("c|6:d|4+");
    it.keyed.compact();
    assert_eq!(it.log().compaction().clean_end, Offset(2));
    assert!(it.log().truncate(Offset(3), true).is_err());
    it.check();
}

/// Damages the batch at `offset` of the first segment.
fn damage(it: &Transacting, offset: i64) {
    let before = it.headers().into_iter().take_while(|header| header.base_offset.0 < offset);
    let position: usize = before.map(|header| header.size_bytes()).sum();
    it.keyed.tamper(0, |bytes| bytes[position + 65] ^= 1);
}

#[test]
fn a_damaged_marker_is_repaired_or_written_again() {
    let written = |seed| {
        let mut it = Transacting::new(seed);
        it.play("1:a|2:b|1!|2+|1:c|1+|d");
        it
    };
    for (offset, has_source) in [(2, true), (2, false), (3, false), (5, false)] {
        let (it, source) = (written(1), written(2));
        damage(&it, offset);
        repair(&it.keyed, 0, has_source.then_some(&source.keyed)).unwrap();
        it.check();
        it.copy(3).check();
    }
}

#[test]
fn a_repair_does_not_bring_back_an_aborted_batch_that_this_replica_has_forgotten() {
    let (it, source) = (three_segments(), three_segments());
    it.keyed.compact();
    it.keyed.tamper(0, |bytes| bytes[30] ^= 1);
    assert!(matches!(
        repair(&it.keyed, 0, Some(&source.keyed)),
        Err(crate::RewriteError::Unusable { .. })
    ));
    source.keyed.compact();
    repair(&it.keyed, 0, Some(&source.keyed)).unwrap();
    it.check();
}

#[test]
fn markers_may_use_the_reserve_of_a_full_disk() {
    let mut bench = Bench::new(1);
    bench.options.reserve = Reserve::Bytes(4 << 20);
    let mut it = Transacting::on(bench);
    it.play("2:a");
    it.keyed.bench.fs.set_capacity_bytes(4 << 20);
    it.log().shared.measure_space();
    assert!(matches!(append(it.log(), batch(&[b"x"], 1, None)), Err(AppendError::NoSpace { .. })));
    it.play("2!");
    assert_eq!(it.log().offsets().last_stable(), Offset(2));
}

/// `THALWEG_ABORTS` sets the count. A long transaction spans all the others, so Kafka's rule for ending a search never applies.
#[test]
fn a_read_among_very_many_aborts_costs_by_what_it_returns() {
    let count: i64 = std::env::var("THALWEG_ABORTS").map_or(40_000, |count| count.parse().unwrap());
    let mut bench = Bench::new(1);
    bench.options.journal_file_bytes = 4 << 20;
    (bench.options.journal_bytes_max, bench.options.tail_bytes_max) = (16 << 20, 8 << 20);
    let mut it = Transacting::on(bench);
    it.keyed.config = LogConfig { segment_bytes: 40 * count as u64, ..LogConfig::default() };
    it.keyed.configure();
    it.append(Some(3), "long");
    for _ in 0..count {
        it.append(Some(1), "short");
        it.end(1, Abort);
    }
    it.play("3!|last");
    it.cool();
    it.reopen(SimFs::restart_after_kill);
    it.commit();

    let fs = it.keyed.bench.fs.clone();
    let look_up = |from: i64| {
        let fetched = it.fetch(Offset(from), 15_000);
        let before = fs.reads();
        (it.log().aborted_ranges(&fetched).unwrap().len(), fs.reads() - before)
    };
    let (ranges, loading_reads) = look_up(0);
    assert!((90..=110).contains(&ranges), "{ranges}");
    assert!(loading_reads < 20 + count as u64 / 4_000, "{loading_reads} reads, so it was rebuilt");
    for from in [0, count / 2, count, 2 * count - 300] {
        let (ranges, reads) = look_up(from);
        assert!(ranges <= 110 && reads <= 4, "{ranges} ranges in {reads} reads at {from}");
    }
    assert_eq!(it.consume(1 << 20).unwrap(), [2 * count + 2]);

    let lost = it.paths("txnindex");
    it.reopen(|fs| {
        fs.restart_after_kill();
        lost.iter().for_each(|path| fs.remove_file(path).unwrap());
    });
    assert_eq!(it.consume(1 << 20).unwrap(), [2 * count + 2]);
}

/// One thread writes, truncates, loses indexes and compacts. Every aborted record has the key `aborted`.
#[test]
fn a_reader_beside_every_kind_of_change_gets_no_aborted_record() {
    let mut it = Transacting::new(1);
    let (log, is_done) = (Arc::clone(it.log()), AtomicBool::new(false));
    let read = || {
        let (mut from, mut skipped_count) = (Offset::ZERO, 0);
        while !is_done.load(Ordering::Relaxed) {
            let (fetched, offsets) = (fetch(&log, from, 400).unwrap_or_default(), log.offsets());
            from = offsets.log_start().max(log.compaction().clean_end);
            let Ok(ranges) = log.aborted_ranges(&fetched) else { continue };
            for (header, batch) in Batches::new(&fetched.concat()).map(Result::unwrap) {
                let is_skipped = ranges.iter().any(|it| {
                    it.producer_id == header.producer_id
                        && (it.first_offset..it.last_offset).contains(&header.base_offset)
                });
                assert_eq!(is_skipped, batch.windows(7).any(|it| it == b"aborted"), "{header:?}");
                skipped_count += usize::from(is_skipped);
                from = header.next_offset();
            }
        }
        skipped_count
    };
    let mut change = |round: u32| {
        it.play("1:aborted|2:kept|1:aborted|2+|1!|1:kept|2:aborted|1+|2!");
        it.append(Some(1), "cut");
        it.cool();
        match round % 8 {
            1 => {
                it.paths("txnindex").iter().for_each(|path| _ = it.keyed.bench.fs.remove_file(path))
            }
            4 => _ = it.log().delete_records(Offset(it.model.len() as i64 - 30)).unwrap(),
            5 => _ = it.log().apply_retention(it.keyed.bench.clock.agreed()).unwrap(),
            7 => _ = it.keyed.compact(),
            _ => {}
        }
        it.log().truncate(it.log().offsets().high_watermark(), false).unwrap();
        it.follow_log_end();
    };
    std::thread::scope(|scope| {
        let reader = scope.spawn(read);
        let changed = catch_unwind(AssertUnwindSafe(|| (0..300).for_each(&mut change)));
        is_done.store(true, Ordering::Relaxed);
        assert!(changed.is_ok());
        println!("{} aborted batches were skipped", reader.join().unwrap());
    });
}
