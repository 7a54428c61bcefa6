//! Proposals that leaders wait for. Those that wait together go to the controller in one call, and become one entry of the metadata log.

use std::time::Duration;

use thalweg_controller_client::Answer;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;
use tokio::sync::oneshot;

use super::mailbox::Mailbox;

/// Most proposals in one call.
const CALL_PROPOSALS_MAX: usize = 5_000;
const CALL_TIME_MAX: Duration = Duration::from_secs(5);

/// Each proposal waits with the way back for its outcome.
#[derive(Debug)]
pub(crate) struct Proposer<P>(Mailbox<(P, oneshot::Sender<Result<(), Error>>)>);

impl<P> Default for Proposer<P> {
    fn default() -> Self {
        Self(Mailbox::default())
    }
}

impl<P> Proposer<P> {
    /// Waits until the proposal is committed. After an error, it may have been committed all the same.
    pub(crate) async fn commit(&self, proposal: P) -> Result<(), Error> {
        let (answer, answered) = oneshot::channel();
        self.0.put((proposal, answer));
        let stopping = |_| Error::new(ErrorCode::BrokerNotAvailable, "the broker is stopping");
        answered.await.map_err(stopping)?
    }

    /// Sends the waiting proposals with `call`, and gives each its outcome. Never returns.
    pub(crate) async fn run<F>(&self, call: impl Fn(Vec<P>) -> F)
    where
        F: Future<Output = Result<Answer<()>, Error>>,
    {
        loop {
            let mut waiting = self.0.take().await;
            // Clients repeat DeleteRecords while the controller is away, and those attempts must not pile up.
            waiting.retain(|(_, answer)| !answer.is_closed());
            while !waiting.is_empty() {
                let (proposals, answers): (Vec<_>, Vec<_>) =
                    waiting.drain(..waiting.len().min(CALL_PROPOSALS_MAX)).unzip();
                let silence = |_| {
                    Err(Error::new(ErrorCode::RequestTimedOut, "the controller did not answer"))
                };
                let called = tokio::time::timeout(CALL_TIME_MAX, call(proposals)).await;
                let outcomes = match called.unwrap_or_else(silence) {
                    Ok(answer) => answer.items,
                    Err(error) => vec![Err(error); answers.len()],
                };
                for (answer, outcome) in answers.into_iter().zip(outcomes) {
                    // DeleteRecords may have given up.
                    let _ = answer.send(outcome);
                }
            }
        }
    }
}
