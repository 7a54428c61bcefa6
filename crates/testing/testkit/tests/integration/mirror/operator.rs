//! A seeded operator types the real commands against Apache Kafka, and follows the advice that they print.
//!
//! `users` has the programs and the judge, which sees only what Java's clients see. `next` obeys `thalweg mirror status`.

mod next;
mod users;

use std::thread;
use std::time::Duration;

use tempfile::TempDir;
use thalweg_testkit::{
    ApacheKafka, Client, Dice, Library, Operator as _, Server, Watched, finish, wait_until,
};

use super::kafka_source::now_ms;
use super::{Target, assert_says, status, wait_for_status};
use users::Side::{self, Here, Kafka};
use users::{AUDIT, BILLING, CLICKS, INVOICES, NIGHTLY, ORDERS, SCRATCH, Users};

const TEST: &str = "an operator of a mirror of Kafka";
const STEPS: usize = 24;

/// Each has a copier of its own. Its first topic has a slow producer and the readers.
const FILES: [(&str, &[&str]); 2] =
    [("shop.toml", &[ORDERS, INVOICES, SCRATCH]), ("site.toml", &[CLICKS])];

#[derive(Debug, Clone, Copy, PartialEq)]
enum Step {
    Trial,
    Reset,
    RestartCopier,
    MoveAudit,
    /// Promotes the file's topics, or demotes them.
    Switch,
    WriteAstray,
    /// An old instance of the job comes back on Kafka, and writes an invoice again.
    OldInstance,
    /// The job's output loses its way back, and the job works on.
    Tear,
    TearBeforeOutage,
    ShortenRetention,
    DeleteScratch,
    Finish,
    /// Thalweg is killed, and the clients return without it.
    Outage,
}

/// Each with its weight. Those that are seldom possible have more, and those that end a way back have less.
const CHOICES: [(Step, usize); 13] = [
    (Step::Switch, 8),
    (Step::Trial, 2),
    (Step::Reset, 2),
    (Step::RestartCopier, 2),
    (Step::MoveAudit, 3),
    (Step::ShortenRetention, 4),
    (Step::DeleteScratch, 1),
    (Step::Outage, 8),
    (Step::WriteAstray, 1),
    (Step::OldInstance, 1),
    (Step::Tear, 3),
    (Step::TearBeforeOutage, 4),
    (Step::Finish, 1),
];

struct Operator {
    users: Users,
    copiers: [Option<Watched>; 2],
    here: Target,
    _kafka: ApacheKafka,
    dice: Dice,
    /// Otherwise a promotion may go without a way back.
    is_careful: bool,
}

/// Random steps would seldom have all of these in one run, because some end the way back for good.
#[test]
#[ignore = "needs scripts/dev/install-kafka; part of make soak"]
fn a_job_has_its_results_on_kafka_after_planned_and_forced_returns() {
    use Step::{OldInstance, Outage, Switch, Tear, TearBeforeOutage};
    let Some(mut operator) = Operator::start(0) else { return };
    operator.is_careful = true;
    for step in
        [Switch, Tear, Switch, Switch, TearBeforeOutage, Switch, Outage, Switch, OldInstance]
    {
        assert!(operator.take(step, 0), "{step:?} is not possible");
        eprintln!("-- that was {step:?}");
        operator.follow_next(0, false);
        operator.users.work(usize::MAX);
        operator.users.judge();
    }
    operator.end();
}

#[test]
#[ignore = "needs scripts/dev/install-kafka; part of make soak"]
fn whatever_an_operator_types_kafka_is_unharmed_and_no_work_is_skipped() {
    let number =
        |name, default| std::env::var(name).map_or(default, |it| it.parse::<u64>().unwrap());
    let first = number("THALWEG_OPERATOR_SEED", 0);
    for seed in first..first + number("THALWEG_OPERATOR_SEEDS", 3) {
        eprintln!("==== THALWEG_OPERATOR_SEED={seed}");
        let Some(mut operator) = Operator::start(seed) else { return };
        let mut taken = Vec::new();
        for _ in 0..STEPS {
            // A step that has not been taken yet is preferred, so that a short run has the rare ones too.
            let steps = Vec::from_iter(CHOICES.iter().flat_map(|(step, weight)| {
                vec![*step; weight * if taken.contains(step) { 1 } else { 5 }]
            }));
            loop {
                let (step, file) =
                    (steps[operator.below(steps.len())], operator.below(FILES.len()));
                if operator.take(step, file) {
                    taken.push(step);
                    // Otherwise a trial would be cleared away before any other command meets it.
                    if !matches!(step, Step::Trial | Step::Reset) && operator.below(2) == 0 {
                        operator.follow_next(file, false);
                    }
                    break eprintln!("-- that was {step:?}, {}", FILES[file].0);
                }
            }
            let count = operator.below(4);
            operator.users.work(count);
            thread::sleep(operator.dice.milliseconds_below(4_000));
            operator.users.judge();
        }
        operator.end();
    }
}

impl Operator {
    fn start(seed: u64) -> Option<Self> {
        let (java, server) = (Client::find(Library::Java, TEST)?, Server::start(TEST)?);
        let kafka = ApacheKafka::start(TEST, &[("auto.create.topics.enable", "false")])?;
        let users = Users::start(java, [kafka.bootstrap(), server.kafka().to_string()], &server);
        let here = Target { server, folder: TempDir::new().unwrap() };
        for (name, topics) in FILES {
            here.write(
                name,
                format!("topics = {topics:?}\n[source]\nbootstrap = \"{}\"\n", kafka.bootstrap()),
            );
        }
        let (copiers, dice) = ([None, None], Dice::new(seed));
        let mut operator = Self { users, copiers, here, _kafka: kafka, dice, is_careful: false };
        for file in 0..FILES.len() {
            operator.must(file, "plan FILE");
            operator.restart_copier(file);
            operator.wait_round(file);
        }
        Some(operator)
    }

    /// False if the step is not possible now.
    fn take(&mut self, step: Step, file: usize) -> bool {
        let topic = FILES[file].1[0];
        let (home, has_way_back) = (self.users.home(topic), self.has_way_back(file));
        match step {
            Step::Trial | Step::Reset if self.users.place(NIGHTLY, ORDERS) == Here => return false,
            Step::Trial => self.users.try_nightly_here(),
            Step::Reset => self.users.reset_nightly(),
            Step::RestartCopier => self.restart_copier(file),
            Step::MoveAudit if home == Kafka || has_way_back => {
                self.sync(file, AUDIT, self.users.place(AUDIT, topic).other(), "")
            }
            Step::Switch if home == Kafka => self.promote(file),
            Step::Switch => self.demote(file),
            Step::WriteAstray if home == Here => {
                self.users.write_astray(topic);
                wait_for_status(&self.here, &format!("late: topic {topic}"));
                self.follow_next(file, false);
            }
            Step::OldInstance if topic == ORDERS && home == Here => {
                self.users.bill_again_on_kafka();
                wait_for_status(&self.here, "late: topic invoices");
                self.follow_next(file, false);
            }
            Step::ShortenRetention if self.has_way_back(1) => self.users.keep_history_only_here(),
            Step::DeleteScratch if self.users.home(ORDERS) == Here => {
                self.users.delete_scratch(Here)
            }
            Step::DeleteScratch if status(&self.here, SCRATCH)["state"] == "mirroring" => {
                self.users.delete_scratch(Kafka);
                let said = wait_for_status(&self.here, "topic scratch has 1 partition halted");
                self.must(
                    0,
                    &format!("{} --accept-data-loss", advice(&said, "promote --force").unwrap()),
                );
            }
            Step::Finish if home == Here => _ = self.follow_next(file, true),
            Step::Tear if topic == ORDERS && has_way_back => {
                self.tear();
                assert!(self.follow_next(file, false), "the advice has not mended it");
            }
            Step::TearBeforeOutage if topic == ORDERS && self.can_return_alone(file) => {
                self.tear();
                self.return_without_thalweg();
            }
            Step::Outage if self.can_return_alone(file) => self.return_without_thalweg(),
            _ => return false,
        }
        true
    }

    fn can_return_alone(&self, file: usize) -> bool {
        self.has_way_back(file)
            && (self.has_way_back(1 - file) || self.users.home(FILES[1 - file].1[0]) == Kafka)
    }

    fn tear(&mut self) {
        assert_says(
            &self.must(0, "finish FILE invoices"),
            &["no group's offsets in this file go back"],
        );
        self.users.write_once_more();
        self.users.work(usize::MAX);
        wait_for_status(&self.here, "topic invoices has no way back");
        // Two more rounds, in which the job's offset could pass its results.
        thread::sleep(Duration::from_secs(11));
        self.users.judge();
    }

    fn restart_copier(&mut self, file: usize) {
        self.copiers[file] = None;
        self.copiers[file] = Some(Watched::start(
            &mut self.here.command_of(&format!("mirror run {}", FILES[file].0)),
        ));
    }

    fn promote(&mut self, file: usize) {
        let is_for_good = self.below(4) == 0 && !self.is_careful;
        let (topic, back) = (FILES[file].1[0], if is_for_good { "" } else { "--back" });
        self.wait_round(file);
        self.users.hand_over(FILES[file].1);
        // The operator's restart reaches the slow producer only while the command waits.
        let (delay, mut line) = (
            self.dice.milliseconds_below(12_000),
            format!("promote FILE --all {back} --timeout 60s"),
        );
        let stop = self.users.stop_producer_after(topic, delay);
        let mut outcome = self.mirror(file, &line);
        stop.join().unwrap();
        while let Err(said) = &outcome {
            if said.contains("group nightly belongs at the source") {
                self.users.forget_nightly_here();
            } else {
                assert!(
                    !line.contains("stopped")
                        && (said.contains("add --producers-stopped")
                            || said.contains("Repeat this command"))
                );
                line += " --producers-stopped";
            }
            outcome = self.mirror(file, &line);
        }
        self.users.move_topics(FILES[file].1, Here);
        if back.is_empty() {
            self.users.leave_kafka(FILES[file].1);
            self.sync(file, AUDIT, Here, "");
        }
        if topic == ORDERS {
            self.sync(file, BILLING, Here, "");
        }
    }

    fn demote(&mut self, file: usize) {
        let (topic, had_way_back) = (FILES[file].1[0], self.has_way_back(file));
        self.users.stop_producer_after(topic, Duration::ZERO).join().unwrap();
        let outcome = self.mirror(file, "demote FILE --all").or_else(|said| {
            assert!(!had_way_back && said.contains("nothing was changed"));
            self.must(file, &format!("{} FILE --all", advice(&said, "promote --back").ok_or(())?));
            Ok::<_, ()>(self.must(file, "demote FILE --all"))
        });
        // After a refusal, the producer goes on here.
        self.users.move_topics(FILES[file].1, if outcome.is_ok() { Kafka } else { Here });
        if outcome.is_ok() {
            self.return_groups(file, "");
            if topic == ORDERS && self.users.place(NIGHTLY, ORDERS) == Here {
                self.sync(file, NIGHTLY, Kafka, "");
            }
            self.users.judge_job_done();
        }
    }

    fn return_without_thalweg(&mut self) {
        FILES.iter().for_each(|(_, topics)| {
            self.users.stop_producer_after(topics[0], Duration::ZERO).join().unwrap()
        });
        self.copiers = [None, None];
        self.users.write_once_more();
        self.here.server.kill();
        let promoted =
            Vec::from_iter((0..FILES.len()).filter(|it| self.users.home(FILES[*it].1[0]) == Here));
        for file in &promoted {
            let said = self.must(*file, "demote FILE --all --force --accept-data-loss");
            assert_says(&said, &["groups repeat their work", "one that had none", AUDIT]);
        }
        let stranded = self.users.return_all();
        self.users.judge_results(Kafka);
        self.here.server.restart();
        for line in ["promote FILE --all --back", "finish FILE --all", "rescue FILE --all"] {
            let said = self.mirror(promoted[0], line).unwrap_err();
            assert!(said.contains("has returned to the source"), "{said}");
        }
        (0..FILES.len()).for_each(|file| self.restart_copier(file));
        for (topic, records) in stranded {
            wait_for_status(&self.here, &format!("recopy FILE {topic}"));
            self.users.assert_here(topic, &records);
        }
        (0..FILES.len()).for_each(|file| self.recopy_as_told(file));
        for (file, (_, topics)) in FILES.iter().enumerate() {
            self.wait_round(file);
            self.users.judge();
            self.return_groups(file, "--keep-offsets");
            if self.users.is_further_here(AUDIT, topics[0]) {
                // It had moved ahead of its topic, and has yet to repeat that work.
                self.users.work(usize::MAX);
            }
        }
        self.users.judge_job_done();
    }

    fn return_groups(&mut self, file: usize, flags: &str) {
        for group in [AUDIT, BILLING].into_iter().filter(|it| *it == AUDIT || file == 0) {
            self.sync(file, group, Kafka, flags);
        }
    }

    fn sync(&mut self, file: usize, group: &'static str, to: Side, flags: &str) {
        self.must(
            file,
            &format!("sync FILE {group} {flags} {}", if to == Kafka { "--back" } else { "" }),
        );
        self.users.move_group(group, FILES[file].1[0], to);
    }

    fn end(mut self) {
        for (file, (_, topics)) in FILES.iter().enumerate() {
            self.users.stop_producer_after(topics[0], Duration::ZERO).join().unwrap();
            self.sync(file, AUDIT, self.users.home(topics[0]), "");
        }
        self.users.judge_all_work_done();
        let said = self.here.ok("mirror status");
        assert!(
            said.lines().all(|it| !it.starts_with("halted")
                && (!it.starts_with("problem") || it.contains(NIGHTLY))),
            "{said}"
        );
    }

    fn has_way_back(&self, file: usize) -> bool {
        FILES[file]
            .1
            .iter()
            .filter(|it| **it != SCRATCH)
            .all(|it| status(&self.here, it)["state"] == "writing-back")
    }

    fn wait_round(&self, file: usize) {
        let now = now_ms();
        wait_until("a round is complete", || {
            status(&self.here, FILES[file].1[0])["recovery_point_ms"].as_i64() > Some(now)
        });
    }

    /// All that the command says.
    fn mirror(&self, file: usize, line: &str) -> Result<String, String> {
        let line = format!("mirror {}", line.replace("FILE", FILES[file].0));
        let done = finish(&mut self.here.command_of(&line), b"");
        let said = format!("{}{}", String::from_utf8_lossy(&done.stdout), done.stderr);
        eprint!("$ {line}\n{said}");
        if done.status.success() { Ok(said) } else { Err(said) }
    }

    #[track_caller]
    fn must(&self, file: usize, line: &str) -> String {
        self.mirror(file, line).unwrap()
    }

    fn below(&mut self, bound: usize) -> usize {
        self.dice.below(bound as u64) as usize
    }
}

/// The command that a text advises, from `start` on.
fn advice<'a>(said: &'a str, start: &str) -> Option<&'a str> {
    said.split('`')
        .filter_map(|it| it.strip_prefix("thalweg mirror "))
        .find(|it| it.starts_with(start))
}
