//! Transaction coordinators played by the test: it sees every verification request, and chooses when and how to answer.

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use thalweg_routes::Verifier;
use thalweg_rpc::Error;
use thalweg_types::{
    ErrorCode, ProducerEpoch, ProducerId, TopicPartition, TransactionProtocol, TransactionalId,
};
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::time::timeout;

use crate::rig::PATIENCE;

#[derive(Debug)]
pub(crate) struct Coordinators {
    asking: mpsc::UnboundedSender<Question>,
    asked: Mutex<mpsc::UnboundedReceiver<Question>>,
}

#[derive(Debug)]
pub(crate) struct Question {
    pub(crate) id: TransactionalId,
    pub(crate) producer: (ProducerId, ProducerEpoch),
    pub(crate) at: TopicPartition,
    pub(crate) protocol: TransactionProtocol,
    answer: oneshot::Sender<Result<(), Error>>,
}

impl Coordinators {
    pub(crate) async fn next(&self) -> Question {
        let mut asked = self.asked.lock().await;
        timeout(PATIENCE, asked.recv()).await.expect("a broker asks").unwrap()
    }

    pub(crate) fn assert_not_asked(&self) {
        let question = self.asked.try_lock().unwrap().try_recv().ok();
        assert!(question.is_none(), "{question:?}");
    }
}

impl Question {
    pub(crate) fn confirm(self) {
        // The broker may be dead.
        let _ = self.answer.send(Ok(()));
    }

    pub(crate) fn refuse(self, code: ErrorCode) {
        self.answer.send(Err(Error::from(code).not_applied())).unwrap();
    }
}

impl Default for Coordinators {
    fn default() -> Self {
        let (asking, asked) = mpsc::unbounded_channel();
        Self { asking, asked: Mutex::new(asked) }
    }
}

impl Verifier for Coordinators {
    fn verify(
        &self,
        id: TransactionalId,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        at: TopicPartition,
        protocol: TransactionProtocol,
    ) -> BoxFuture<'static, Result<(), Error>> {
        let (answer, answered) = oneshot::channel();
        let producer = (producer_id, producer_epoch);
        self.asking.send(Question { id, producer, at, protocol, answer }).unwrap();
        let gone = || Err(Error::from(ErrorCode::CoordinatorNotAvailable).not_applied());
        answered.map(move |answer| answer.unwrap_or_else(|_| gone())).boxed()
    }
}
