//! A tired operator: random sequences of what people do with several clusters on one bucket. `judge` says what must hold after each step.

mod contents;
mod judge;

use thalweg_invariants::{Mutant, Plant};

use super::broker::Values;
use super::*;

const TOPIC: &str = "orders";
const MEMBERS_MAX: usize = 6;
const STEPS: usize = 60;

/// Seeds that failed once.
const REGRESSIONS: [u64; 7] =
    [47, 68, 299, 1_798_738_498_079, 1_798_750_341_034, 1_798_766_596_081, 1_798_826_478_059];

/// The disks of one cluster or clone, and the records that it must be able to serve.
struct Member {
    site: Site,
    is_running: bool,
    values: Values,
    /// Objects that went missing while this member had their records, so it may never lose them.
    owed: BTreeSet<String>,
    /// An older copy of its disks.
    snapshot: Option<(Disks, Values)>,
}

/// What a backup must restore.
struct Promise {
    /// `None` if it has no topic.
    values: Option<Values>,
    remote_log: Option<(TopicIdPartition, RemoteLog)>,
    rebuilt: Vec<Rebuilt>,
}

struct Operator {
    world: World,
    random: SeededRandom,
    members: Vec<Member>,
    cluster_ids: Vec<ClusterId>,
    /// What each backup promises, by its cluster and id.
    promises: BTreeMap<(ClusterId, String), Promise>,
    written: contents::Written,
    /// The commands that the last refusal has advised.
    advice: Vec<String>,
    judge: judge::Judge,
    story: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Write,
    Copy,
    DropLocal,
    BackUp,
    CollectGarbage,
    DeleteRecords,
    DeleteTopic,
    Erase,
    Configure,
    Restore { from: ClusterId, accepts: bool },
    RestoreAgain,
    Adopt,
    Release { holder: ClusterId, accepts: bool },
    Remove { cluster: ClusterId, accepts: bool },
    Verify { accepts: bool },
    Snapshot,
    PutBack,
    Clone,
    StopOrStart,
    Break,
    Misconfigure,
}

impl Member {
    fn new(site: Site, values: Values) -> Self {
        Self { site, is_running: true, values, owed: BTreeSet::new(), snapshot: None }
    }

    /// `None` without the topic, or without its remote log.
    fn tiered(&self) -> Option<TopicIdPartition> {
        let image = self.site.image();
        image
            .topic(TOPIC)
            .filter(|it| image.is_tiered(it.id))
            .map(|_| self.site.partition_id(TOPIC))
    }

    fn forget(&mut self, losses: &[proto::Loss]) {
        let is_lost =
            |at: &i64| losses.iter().any(|it| (it.start_offset..it.end_offset).contains(at));
        self.values.retain(|offset, _| !is_lost(offset));
    }
}

impl Promise {
    /// The member whose `site` has just been restored from this backup. The restore has rebuilt the lists that the backup had lost.
    async fn member(&self, site: Site, losses: &[proto::Loss]) -> Member {
        let mut rebuilt = self.rebuilt.clone();
        if let Some((id, remote_log)) = &self.remote_log {
            let listed = site.backups.parts.tiered_storage.list_objects(*id, remote_log).await;
            rebuilt.extend(Rebuilt::among(&listed.unwrap().broken, remote_log));
        }
        site.state().rebuilt = rebuilt;
        let mut member = Member::new(site, self.values.clone().unwrap_or_default());
        member.forget(losses);
        member
    }
}

impl Operator {
    async fn run(seed: u64) -> Result<(), String> {
        let world = World { sizes: Sizes { page_entries: 3, ..Sizes::default() }, ..World::new() };
        let site = world.site(1);
        site.create(TOPIC, true);
        let (cluster_ids, values) = (vec![site.id], site.upload(TOPIC, 5).await);
        let mut operator = Self {
            world,
            random: SeededRandom::new(seed),
            members: vec![Member::new(site, values)],
            cluster_ids,
            promises: BTreeMap::new(),
            written: contents::Written::default(),
            advice: Vec::new(),
            judge: judge::Judge::default(),
            story: Vec::new(),
        };
        for _ in 0..STEPS {
            let stepped = Box::pin(operator.step()).await;
            stepped
                .map_err(|what| format!("seed {seed}: {what}\n{}", operator.story.join("\n")))?;
        }
        Ok(())
    }

    fn below(&self, bound: usize) -> usize {
        self.random.below(bound as u64) as usize
    }

    fn one_in(&self, count: usize) -> bool {
        self.below(count) == 0
    }

    async fn step(&mut self) -> Result<(), String> {
        tokio::time::sleep(Duration::from_secs(3)).await;
        self.world.clock.advance_ms(60_000);
        let (at, step) = self.draw();
        self.story.push(format!("member {at} of {}: {step:?}", self.members[at].site.id));
        let before = self.world.objects("").await;
        let outcome = Box::pin(self.take(at, step)).await?;
        if let Err(error) = outcome {
            let said = error.to_string();
            self.advice = said.split('`').skip(1).step_by(2).map(str::to_owned).collect();
            self.story.push(format!("  {said}"));
        }
        let member = &mut self.members[at];
        if let Some(id) = member.tiered() {
            member.values = member.values.split_off(&member.site.nodes.remote_log(id).start.0);
        }
        Box::pin(self.judge(at, step, &before)).await
    }

    fn draw(&mut self) -> (usize, Step) {
        let at = self.below(self.members.len());
        let (other, accepts) =
            (self.cluster_ids[self.below(self.cluster_ids.len())], self.one_in(4));
        if !self.members[at].is_running {
            return (at, Step::StopOrStart);
        }
        if let Some(command) = self.advice.pop() {
            let words = Vec::from_iter(command.split(' '));
            let accepts = words.contains(&"--accept-data-loss");
            match words[..] {
                ["thalweg", "backup", "verify", ..] => return (at, Step::Verify { accepts }),
                ["thalweg", "cluster", "restore"] => {
                    return (at, Step::Restore { from: other, accepts });
                }
                ["thalweg", "bucket", "remove", id] => {
                    return (at, Step::Remove { cluster: id.parse().unwrap(), accepts });
                }
                _ => {}
            }
        }
        let steps = [
            (10, Step::Write),
            (4, Step::Copy),
            (5, Step::DropLocal),
            (8, Step::BackUp),
            (5, Step::CollectGarbage),
            (2, Step::DeleteRecords),
            (1, Step::DeleteTopic),
            (1, Step::Erase),
            (3, Step::Configure),
            (5, Step::Restore { from: other, accepts }),
            (2, Step::RestoreAgain),
            (1, Step::Adopt),
            (3, Step::Release { holder: other, accepts }),
            (2, Step::Remove { cluster: other, accepts }),
            (2, Step::Verify { accepts }),
            (2, Step::Snapshot),
            (2, Step::PutBack),
            (1, Step::Clone),
            (1, Step::StopOrStart),
            (4, Step::Break),
            (1, Step::Misconfigure),
        ];
        let all = Vec::from_iter(steps.into_iter().flat_map(|(weight, step)| vec![step; weight]));
        (at, all[self.below(all.len())])
    }

    /// The outer error is a violation, and the inner one a refusal.
    async fn take(&mut self, at: usize, step: Step) -> Result<Result<(), Error>, String> {
        let (site, is_tiered) = (&self.members[at].site, self.members[at].tiered().is_some());
        Ok(match step {
            Step::Write if is_tiered => self.write(at).await,
            Step::Copy if is_tiered => site.rewrite_next(TOPIC, 1 + self.below(6)).await,
            Step::DropLocal if is_tiered => site.drop_local(TOPIC).await,
            Step::BackUp => self.back_up(at).await,
            Step::CollectGarbage => {
                self.world.clock.advance_ms(DAY_MS * u32::from(self.one_in(2)));
                site.backups.collect_garbage_and_verify().await;
                Ok(())
            }
            Step::DeleteRecords if is_tiered => {
                let end = site.nodes.log(site.partition_id(TOPIC)).end;
                site.delete_records(TOPIC, self.below(end as usize + 1) as i64);
                Ok(())
            }
            Step::DeleteTopic if self.one_in(2) => {
                self.delete_topic(at);
                Ok(())
            }
            Step::Erase => {
                let trimmed = if is_tiered { site.trim(TOPIC).await } else { Ok(()) };
                let erased = site.backups.erase_backups().await.map(drop);
                self.note_promises(at);
                trimmed.and(erased)
            }
            Step::Configure => {
                self.configure(at);
                Ok(())
            }
            Step::Restore { from, accepts } => return self.restore(None, from, accepts).await,
            Step::RestoreAgain => {
                let Some(first) = site.image().restoration() else { return Ok(Ok(())) };
                if self.one_in(2) {
                    self.delete_topic(at);
                }
                return self.restore(Some(at), first.source, false).await;
            }
            Step::Adopt => {
                let source = site.image().restoration().map_or(site.id, |it| it.source);
                let request = proto::AdoptSourceRequest { cluster_id: source.to_string() };
                site.backups.adopt_source(request).await.map(drop)
            }
            Step::Release { holder, accepts } => site.release(holder, accepts).await,
            Step::Remove { cluster, accepts } => {
                let removed = site.remove(cluster, accepts).await.map(drop);
                self.note_promises(at);
                removed
            }
            Step::Verify { accepts } => {
                let verified = site.verify(accepts).await;
                verified.map(|it| self.members[at].forget(&it.dropped))
            }
            Step::Snapshot | Step::PutBack | Step::Clone | Step::StopOrStart => {
                self.handle_disks(at, step);
                Ok(())
            }
            Step::Break => self.break_object(at).await,
            Step::Misconfigure => return self.misconfigure(at).await,
            _ => Ok(()),
        })
    }

    async fn write(&mut self, at: usize) -> Result<(), Error> {
        let count = 1 + self.below(4) as i64;
        let Member { site, values, .. } = &mut self.members[at];
        let appended = site.append(TOPIC, site.nodes.log(site.partition_id(TOPIC)).end + count);
        self.written.note(site.id, &appended);
        values.extend(appended);
        site.try_upload(TOPIC).await
    }

    async fn back_up(&mut self, at: usize) -> Result<(), Error> {
        let member = &self.members[at];
        if let Some(id) = member.tiered() {
            // If this fails, the backup waits in vain and is incomplete.
            drop(member.site.try_upload(TOPIC).await);
            let end = member.site.nodes.log(id).end;
            member.site.state().high_watermarks.insert(TOPIC.to_owned(), end);
        }
        let taken = member.site.backups.take(PATIENCE).await;
        // O9 is judged by the partition, and not by what it has uploaded.
        if let (Ok(taken), Some(id)) = (&taken, member.tiered()) {
            let (nodes, story) = (&member.site.nodes, self.story.join("\n"));
            let lacking = member.values.range(nodes.remote_log(id).next_offset().0..).next();
            assert!(lacking.is_none() || !taken.gaps.is_empty(), "it lacks {lacking:?}:\n{story}");
        }
        self.note_promises(at);
        taken.map(drop)
    }

    /// A backup that the member has just taken has what its remote log has now.
    fn note_promises(&mut self, at: usize) {
        let member = &self.members[at];
        let (image, remote_log) =
            (member.site.image(), member.tiered().map(|id| member.site.nodes.remote_log(id)));
        let offsets = remote_log.map_or(0..0, |it| it.start.0..it.next_offset().0);
        let values = || member.values.range(offsets).map(|(at, it)| (*at, it.clone())).collect();
        if let Some(newest) = image.backups().next_back() {
            let key = (member.site.id, crate::catalogue::id(newest.name));
            self.promises.entry(key).or_insert_with(|| Promise {
                values: image.topic(TOPIC).map(|_| values()),
                remote_log: member.tiered().zip(remote_log),
                rebuilt: member.site.state().rebuilt.clone(),
            });
        }
    }

    fn delete_topic(&mut self, at: usize) {
        let Member { site, values, .. } = &mut self.members[at];
        site.nodes.apply(Vec::from_iter(
            site.image().topic(TOPIC).map(|it| Record::TopicDeleted { topic_id: it.id }),
        ));
        values.clear();
    }

    fn configure(&mut self, at: usize) {
        let changes: [&[_]; 9] = [
            &[("thalweg.backup.keep.ms", "0")],
            &[("thalweg.backup.keep.ms", "86400000")],
            &[("retention.bytes", "600")],
            &[("retention.bytes", "-1")],
            &[("remote.log.copy.disable", "true")],
            &[("remote.log.copy.disable", "false")],
            &[("remote.storage.enable", "true")],
            &[("remote.storage.enable", "false")],
            &[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")],
        ];
        let change = changes[self.below(changes.len())];
        self.story.push(format!("  {change:?}"));
        let member = &mut self.members[at];
        let Some(topic_id) = member.site.image().topic(TOPIC).map(|it| it.id) else { return };
        // A restored partition's log is made by now.
        let log = member.site.nodes.log(member.site.partition_id(TOPIC));
        member.site.state().logs.insert(topic_id, log.clone());
        if member.site.configure(change) && member.tiered().is_none() {
            member.values = member.values.split_off(&log.start());
        }
    }

    /// Restores into a new cluster, or into a member's cluster.
    async fn restore(
        &mut self,
        into: Option<usize>,
        from: ClusterId,
        accepts: bool,
    ) -> Result<Result<(), Error>, String> {
        let new = self.world.site(self.cluster_ids.len() as u128 + 1);
        let (site, listed) =
            (into.map_or(&new, |at| &self.members[at].site), new.listed(from).await);
        let named = listed.get(self.below(2 * listed.len())).map(|it| Choice::Id(it.id.clone()));
        let must_ask = named.is_none()
            && into.is_none()
            && listed.iter().all(|it| it.problem.is_empty())
            && listed.windows(2).any(|pair| pair[0].number == pair[1].number)
            && !self.judge.has_broken_backups();
        let restored = match site.restore_with(from, named, accepts).await {
            Ok(_) if must_ask => return Err("a restore chose between two copies".to_owned()),
            Ok(restored) => restored,
            Err(error) => return Ok(Err(error)),
        };
        let promise = &self.promises[&(from, restored.backup.unwrap().id)];
        if promise.values.is_some() && site.image().topic(TOPIC).is_none() {
            return Err("it says \"restored\", and the topic is not there".to_owned());
        }
        if into.is_none() {
            self.judge_holds(&new).await?;
            self.cluster_ids.push(new.id);
            let member = promise.member(new, &restored.losses).await;
            self.admit(member);
        }
        Ok(Ok(()))
    }

    /// Adds a member. If there are too many, another one loses all its disks.
    fn admit(&mut self, member: Member) {
        if self.members.len() < MEMBERS_MAX {
            self.members.push(member);
        } else {
            self.members[MEMBERS_MAX - 1] = member;
        }
    }

    fn handle_disks(&mut self, at: usize, step: Step) {
        let (world, member) = (&self.world, &mut self.members[at]);
        let now = (member.site.disks(), member.values.clone());
        let start = |(disks, values)| Member::new(world.start(disks, &world.bucket), values);
        match (step, member.snapshot.clone()) {
            (Step::Snapshot, _) => member.snapshot = Some(now),
            (Step::PutBack, Some(older)) => {
                self.judge.note_clone(member.site.id);
                *member = start(older);
            }
            (Step::Clone, _) => {
                self.judge.note_clone(member.site.id);
                let clone = start(now);
                self.admit(clone);
            }
            (Step::StopOrStart, _) => {
                member.site = start(now).site;
                member.is_running = !member.is_running;
            }
            _ => {}
        }
    }

    /// Local retention may come before anybody has noticed.
    async fn break_object(&mut self, at: usize) -> Result<(), Error> {
        let mut paths = self.world.objects(&format!("{}/", self.members[at].site.id)).await;
        paths.retain(|it| {
            (it.contains("/topics/") || it.contains("/backups/")) && !it.contains("/broken/")
        });
        let Some(path) = paths.get(paths.len().saturating_sub(1 + self.below(8))) else {
            return Ok(());
        };
        let is_deleted = self.one_in(2);
        self.story.push(format!("  {path}, deleted: {is_deleted}"));
        self.judge.note_broken(path);
        self.members.iter_mut().for_each(|member| member.owed.retain(|it| it != path));
        if !is_deleted {
            // The first bytes of an index say its version, and a later one is no damage.
            self.world.damage(path, 70).await;
            return Ok(());
        }
        let member = &mut self.members[at];
        let id = member.tiered();
        if let Some(id) = id {
            let object_list =
                member.site.backups.list_objects(id, &member.site.nodes.remote_log(id)).await?;
            let start = member.site.nodes.log(id).start();
            let local = object_list.manifest.entries.iter().filter(|it| it.start.0 >= start);
            let mut local =
                local.map(|it| thalweg_tiered_storage::BrokenObject::records(id, it).path());
            member.owed.extend(local.find(|it| it == path));
        }
        self.world.bucket.delete(path).await?;
        if id.is_some() { member.site.drop_local(TOPIC).await } else { Ok(()) }
    }

    /// For a while, the member runs with an empty bucket.
    async fn misconfigure(&mut self, at: usize) -> Result<Result<(), Error>, String> {
        let (wrong, member) = (World::new(), &mut self.members[at]);
        if member.tiered().is_none() || member.site.backup_objects().await.is_empty() {
            return Ok(Ok(()));
        }
        let has_backups = crate::task::stored(&member.site.image()).next().is_some();
        member.site = self.world.start(
            member.site.disks(),
            if has_backups { &wrong.bucket } else { &self.world.bucket },
        );
        let written = self.write(at).await;
        let backed_up = self.back_up(at).await;
        let member = &mut self.members[at];
        drop(member.site.drop_local(TOPIC).await);
        member.site = self.world.start(member.site.disks(), &self.world.bucket);
        match wrong.objects("").await.pop() {
            Some(path) => Err(format!("O11: {path} was written to another bucket")),
            None => Ok(written.and(backed_up)),
        }
    }
}

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

#[tokio::test(start_paused = true)]
async fn whatever_an_operator_does_nothing_is_lost_unasked_or_in_silence() {
    let first = number("THALWEG_OPERATOR_SEED", 0);
    for seed in (first..first + number("THALWEG_OPERATOR_SEEDS", 20)).chain(REGRESSIONS) {
        Operator::run(seed).await.unwrap_or_else(|what| panic!("{what}"));
    }
}

#[tokio::test(start_paused = true)]
async fn each_planted_bug_is_found() {
    let mut missed = Vec::<&Mutant>::new();
    for bug in Mutant::ALL.iter().filter(|it| (Mutant::M79..=Mutant::M87).contains(it)) {
        let (_planted, mut found) = (Plant::new(*bug), None);
        // Few seeds find these bugs, so the search begins at one that does.
        let first = match bug {
            Mutant::M80 => 13,
            Mutant::M84 => 20,
            Mutant::M85 => 14,
            _ => 0,
        };
        for seed in first..200 {
            found = Operator::run(seed).await.err();
            if found.is_some() {
                break;
            }
        }
        println!("{}: {:?}", bug.name(), found.as_ref().and_then(|it| it.lines().next()));
        missed.extend(found.is_none().then_some(bug));
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}
