//! What must hold after each step of the operator.
//!
//! Every running cluster reads its records, and every backup that is listed as complete restores whole. A loss passes only if it is reported,
//! and if it has a cause: the test broke the object, the operator accepted the loss, or another copy of the same cluster deleted it.

use super::*;

#[derive(Default)]
pub(super) struct Judge {
    /// The paths of the objects that may be broken.
    excused: BTreeSet<String>,
    /// The clusters whose garbage collection may delete what another one needs, because they were cloned or a hold on them was forced open.
    unguarded: BTreeSet<String>,
    /// The objects that garbage collection has deleted. An older disk may still reference them.
    collected: BTreeSet<String>,
    /// Backups that have restored since anything was last broken or deleted.
    restored: BTreeSet<(ClusterId, String)>,
}

fn folder(path: &str) -> &str {
    path.split('/').next().unwrap()
}

impl Judge {
    pub(super) fn note_clone(&mut self, cluster: ClusterId) {
        self.unguarded.insert(cluster.to_string());
        self.excused.extend(self.collected.iter().cloned());
    }

    pub(super) fn note_broken(&mut self, path: &str) {
        self.excused.insert(path.to_owned());
        self.restored.clear();
    }

    pub(super) fn has_broken_backups(&self) -> bool {
        self.excused.iter().any(|path| path.contains("/backups/"))
    }

    /// A lost manifest or page alone is no cause, unless it cannot be rebuilt from its own folder.
    fn check_cause(&self, loss: &proto::Loss, is_restored: bool) -> Result<(), String> {
        let has_other_cause = || {
            is_restored
                || self.unguarded.contains(folder(&loss.path))
                || self.excused.iter().any(|it| it.ends_with(".records"))
        };
        if self.excused.contains(&loss.path)
            && (loss.path.ends_with(".records") || has_other_cause())
        {
            Ok(())
        } else {
            Err(format!("this is lost without a cause: {loss:?}"))
        }
    }
}

impl Operator {
    pub(super) async fn judge(
        &mut self,
        at: usize,
        step: Step,
        before: &[String],
    ) -> Result<(), String> {
        let is_changed = self.judge_deletions(at, step, before).await? || step == Step::Break;
        for other in 0..self.members.len() {
            if self.members[other].is_running
                && (is_changed || other == at || other + 1 == self.members.len())
            {
                self.judge_records(other).await?;
            }
        }
        for cluster in self.cluster_ids.clone() {
            self.judge_backups(cluster).await?;
        }
        Ok(())
    }

    /// O7. Returns whether a backup or an object of a partition is gone.
    async fn judge_deletions(
        &mut self,
        at: usize,
        step: Step,
        before: &[String],
    ) -> Result<bool, String> {
        let (own, after) = (self.members[at].site.id.to_string(), self.world.objects("").await);
        let is_accepted = matches!(
            step,
            Step::Release { accepts: true, .. } | Step::Remove { accepts: true, .. }
        );
        let mut is_changed = false;
        for path in before.iter().filter(|path| after.binary_search(path).is_err()) {
            let is_data = !path.contains("/broken/")
                && (path.contains("/topics/") || path.contains("/backups/"));
            let is_allowed = if is_data {
                folder(path) == own
                    && matches!(step, Step::CollectGarbage | Step::Erase | Step::Break)
            } else {
                folder(path) == own || path.ends_with(&format!("/holds/{own}"))
            };
            if !is_allowed && !is_accepted {
                return Err(format!("{path} was deleted unasked"));
            }
            if is_accepted && path.contains("/holds/") {
                self.judge.unguarded.insert(folder(path).to_owned());
            }
            // A clone gives up the hold that it shares with its original.
            if self.judge.unguarded.contains(&own) && path.contains("/holds/") {
                self.judge.unguarded.insert(folder(path).to_owned());
            }
            if is_accepted || self.judge.unguarded.contains(folder(path)) {
                self.judge.excused.insert(path.clone());
            }
            self.judge.collected.insert(path.clone());
            is_changed |= is_data;
        }
        if is_changed {
            self.judge.restored.clear();
        }
        Ok(is_changed)
    }

    /// O7.
    pub(super) async fn judge_holds(&self, site: &Site) -> Result<(), String> {
        for cluster in site.backups.foreign_folders(&site.image()).await.unwrap() {
            if !site.backups.has_hold(cluster, site.id).await.unwrap() {
                return Err(format!("{} reads in the folder of {cluster} without a hold", site.id));
            }
        }
        Ok(())
    }

    async fn judge_records(&self, at: usize) -> Result<(), String> {
        let Member { site, values, owed, .. } = &self.members[at];
        if site.image().topic(TOPIC).is_none() {
            return Ok(());
        }
        let (mut read, mut stuck) = site.consume(TOPIC).await;
        // The broker has examined the object, and repairs what it can. That may show the next one.
        for _ in 0..3 {
            if stuck.is_some() && site.backups.repair(false).await.is_ok() {
                (read, stuck) = site.consume(TOPIC).await;
            }
        }
        let compare = |expected: &Values| {
            let compared = self.written.compare(&read, expected, &site.state().rebuilt);
            compared.map_err(|what| format!("member {at} reads {what}"))
        };
        let Some((offset, error)) = stuck else { return compare(values) };
        let reached = Values::from_iter(values.range(..offset).map(|(at, it)| (*at, it.clone())));
        compare(&reached)?;
        // A cluster whose folder was removed says that it has another bucket.
        if matches!(site.backups.check_claim().await, Err(Error::OtherBucket(_))) {
            let is_removed = self.judge.excused.contains(&format!("{}/claimed", site.id));
            return is_removed
                .then_some(())
                .ok_or_else(|| format!("member {at} has lost its folder"));
        }
        let losses = site.status().await.losses;
        if losses.is_empty() {
            return Err(format!(
                "member {at} is stuck at offset {offset}, and reports nothing: {error}"
            ));
        }
        if let Some(path) = owed.iter().find(|path| error.to_string().contains(*path)) {
            return Err(format!("O4: member {at} dropped the last copy of {path}"));
        }
        losses
            .iter()
            .try_for_each(|it| self.judge.check_cause(it, site.image().restoration().is_some()))
    }

    async fn judge_backups(&mut self, cluster: ClusterId) -> Result<(), String> {
        let mut complete = self.members[0].site.listed(cluster).await;
        complete
            .retain(|it| it.complete && !self.judge.restored.contains(&(cluster, it.id.clone())));
        for proto::Backup { id, .. } in complete {
            let Err(failure) = self.try_restore(cluster, &id).await? else { continue };
            // Only its own cluster looks after a backup.
            let keeps = |it: &&Member| {
                let is_its =
                    it.site.image().backups().any(|it| crate::catalogue::id(it.name) == id);
                it.is_running && it.site.id == cluster && is_its
            };
            if let Some(owner) = self.members.iter().find(keeps)
                && owner.site.verify(false).await.is_ok()
                && owner.site.listed(cluster).await.iter().any(|it| it.id == id && it.complete)
                && self.try_restore(cluster, &id).await?.is_err()
            {
                return Err(format!(
                    "backup {id} of {cluster} is verified and complete, but {failure}"
                ));
            }
        }
        Ok(())
    }

    /// Restores from a copy of the bucket, so that no hold is left. The inner error is a loss that is reported and has a cause.
    async fn try_restore(
        &mut self,
        cluster: ClusterId,
        id: &str,
    ) -> Result<Result<(), String>, String> {
        self.judge.restored.insert((cluster, id.to_owned()));
        let copy = World { sizes: self.world.sizes, ..World::new() };
        for path in self.world.objects("").await {
            copy.bucket
                .put(&path, vec![self.world.bucket.get(&path).await.unwrap()])
                .await
                .unwrap();
        }
        let site = copy.site(1_000);
        let restored = match site.restore_with(cluster, Some(Choice::Id(id.to_owned())), true).await
        {
            Err(Error::Damaged { path, .. }) if self.judge.excused.contains(&path) => {
                return Ok(Err(path));
            }
            restored => restored
                .map_err(|error| format!("backup {id} of {cluster} is complete, but {error}"))?,
        };
        let member = self.promises[&(cluster, id.to_owned())].member(site, &restored.losses).await;
        let mut losses = restored.losses;
        if member.site.image().topic(TOPIC).is_some() {
            match member.site.consume(TOPIC).await {
                (read, None) => self
                    .written
                    .compare(&read, &member.values, &member.site.state().rebuilt)
                    .map_err(|it| format!("backup {id} of {cluster} has {it}"))?,
                (_, Some((_, error))) => {
                    losses.extend(member.site.status().await.losses);
                    losses.first().ok_or_else(|| {
                        format!("a restore is stuck, and reports nothing: {error}")
                    })?;
                }
            }
        }
        losses
            .iter()
            .try_for_each(|it| self.judge.check_cause(it, cluster != self.cluster_ids[0]))?;
        Ok(losses.first().map_or(Ok(()), |loss| Err(format!("{loss:?}"))))
    }
}
