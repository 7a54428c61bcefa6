//! The acknowledgements of one stream whose results the client does not have yet.
//!
//! One that finds no leader is sent again with the next exchanges, so that records from the other leaders need not wait for it. Only the
//! results behind it wait, because they are promised in order.

use std::collections::VecDeque;

use thalweg_proto::queue::v1 as proto;
use thalweg_routes::Impatient;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;
use tokio::time::Instant;

#[derive(Default)]
pub(super) struct Results(VecDeque<Entry>);

enum Entry {
    /// With the end of its wait for a leader.
    Open(proto::Settlement, Instant),
    Answered(proto::Settled),
}

impl Results {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Adds acknowledgements, and returns all that are to be sent.
    pub(super) fn add(&mut self, new: Vec<proto::Settlement>) -> Vec<proto::Settlement> {
        let until = Instant::now() + Impatient::LEADER_WAIT_MAX;
        self.0.extend(new.into_iter().map(|acknowledgement| Entry::Open(acknowledgement, until)));
        let open = self.0.iter().filter_map(|entry| match entry {
            Entry::Open(acknowledgement, _) => Some(acknowledgement.clone()),
            Entry::Answered(_) => None,
        });
        open.collect()
    }

    /// Takes the results of what [`Self::add`] has returned, and returns those that the client can have now.
    pub(super) fn answer(&mut self, results: Vec<proto::Settled>) -> Vec<proto::Settled> {
        let now = Instant::now();
        let open = self.0.iter_mut().filter(|entry| matches!(entry, Entry::Open(..)));
        for (entry, result) in open.zip(results) {
            let code = result.error.clone().map(|error| Error::from_detail(error).code);
            let may_wait = matches!(entry, Entry::Open(_, until) if now < *until);
            if !may_wait || code != Some(ErrorCode::LeaderNotAvailable) {
                *entry = Entry::Answered(result);
            }
        }
        let mut ready = Vec::new();
        while let Some(Entry::Answered(result)) =
            self.0.pop_front_if(|entry| matches!(entry, Entry::Answered(_)))
        {
            ready.push(result);
        }
        ready
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One exchange, in which only the acknowledgement `b` finds no leader. Returns the tokens that were sent, and those with a result.
    fn exchange(results: &mut Results, new: &str) -> [String; 2] {
        let settlement =
            |token: char| proto::Settlement { token: token.into(), ..Default::default() };
        let sent = results.add(new.chars().map(settlement).collect());
        let answers = sent.iter().map(|proto::Settlement { token, .. }| proto::Settled {
            token: token.clone(),
            error: (token == "b").then(|| Error::from(ErrorCode::LeaderNotAvailable).to_detail()),
        });
        let told = results.answer(answers.collect());
        [
            sent.into_iter().map(|it| it.token).collect(),
            told.into_iter().map(|it| it.token).collect(),
        ]
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_acknowledgement_without_a_leader_is_repeated_and_results_keep_their_order() {
        let mut results = Results::default();
        assert_eq!(exchange(&mut results, "abc"), ["abc", "a"]);
        assert_eq!(exchange(&mut results, "d"), ["bd", ""]);
        tokio::time::advance(Impatient::LEADER_WAIT_MAX).await;
        assert_eq!(exchange(&mut results, ""), ["b", "bcd"]);
        assert_eq!(results.len(), 0);
    }
}
