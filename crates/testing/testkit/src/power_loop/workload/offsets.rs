//! A group that commits ever higher offsets.

use thalweg_proto::consumer::v1::{CommitRequest, OffsetToCommit};

use super::Workload;
use crate::checker::{Kind, Verdict};
use crate::history::Place;
use crate::power_loop::caller::Caller;

const GROUP: &str = "committer";

pub(crate) struct Offsets {
    place: Place,
    sent: i64,
    promised: Option<i64>,
}

impl Offsets {
    pub(crate) fn new(topic: &str) -> Self {
        Self { place: Place { topic: topic.to_owned(), partition: 0 }, sent: 0, promised: None }
    }
}

impl Workload for Offsets {
    fn name(&self) -> String {
        "a group's offset".to_owned()
    }

    fn write(&mut self, caller: &Caller) -> Option<()> {
        self.sent += 1;
        let Place { topic, partition } = self.place.clone();
        let offset = OffsetToCommit { topic, partition, offset: self.sent, ..Default::default() };
        let request =
            CommitRequest { group_id: GROUP.to_owned(), member: None, offsets: vec![offset] };
        caller
            .call(caller.consumer().commit(request))?
            .partitions
            .pop()
            .filter(|it| it.error.is_none())?;
        self.promised = Some(self.sent);
        Some(())
    }

    fn check(&mut self, caller: &Caller, verdict: &mut Verdict) {
        let (found, allowed) =
            (caller.committed(GROUP, &self.place), self.promised..=Some(self.sent));
        if !allowed.contains(&found) {
            verdict
                .add(Kind::Lost, format!("the group's offset is {found:?}, outside {allowed:?}"));
        }
        self.promised = found;
    }
}
