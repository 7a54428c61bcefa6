//! The producer and the workers. A job's value says what its workers do with it.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use thalweg_proto::common::v1::Header;
use thalweg_proto::producer::v1 as producer;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_proto::queue::v1::queue_client::QueueClient;
use thalweg_proto::queue::v1::receive_request::Message;
use thalweg_proto::queue::v1::{self as proto, Verdict};
use thalweg_rpc::{Error, channel};
use thalweg_testkit::Dice;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;

use super::judge::{Fate, Job, now_ms};
use super::{LOCK, Shared, TOPICS};

const PAUSE: Duration = Duration::from_millis(100);

pub(super) async fn produce(gateway: SocketAddr, mut dice: Dice, history: Shared) {
    let client = ProducerClient::new(channel(&gateway.to_string()).expect("an address"));
    let init = async |transactional_id: &str| {
        let transaction_timeout_ms = if transactional_id.is_empty() { 0 } else { 10_000 };
        let (transactional_id, topics) = (transactional_id.to_owned(), topics());
        let request = with!(producer::InitProducerRequest {
            transactional_id,
            topics,
            transaction_timeout_ms
        });
        client.clone().init_producer(request).await.ok()?.into_inner().producer_token
    };
    let mut producer_token = loop {
        if let Some(token) = init("").await {
            break token;
        }
    };
    for number in 1..=u64::MAX {
        sleep(PAUSE).await;
        let topic = TOPICS[dice.below(4) as usize].0;
        let fate = match dice.below(100) {
            0 => Fate::Dropped,
            1..3 => Fate::Slow,
            3..5 => Fate::Poison,
            5..10 => Fate::Rejected,
            10..17 => Fate::Flaky,
            _ => Fate::Good,
        };
        let due_ms = if dice.below(20) == 0 { now_ms() + dice.below(8_000) } else { 0 };
        let key = format!("k{}", dice.below(30));
        let request = |fate, producer_token, request_number| {
            let value = Some(Job { number, fate, due_ms }.to_string().into());
            let due =
                Header { key: "thalweg.deliver.at".into(), value: Some(due_ms.to_string().into()) };
            let records = vec![with!(producer::Record {
                key: Some(key.clone().into()),
                value,
                headers: vec![due]
            })];
            let payload =
                Some(producer::produce_request::Payload::Records(producer::Records { records }));
            with!(producer::ProduceRequest {
                topic: topic.into(),
                payload,
                producer_token,
                request_number
            })
        };
        producer_token = loop {
            match client.clone().produce(request(fate, producer_token.clone(), number)).await {
                Ok(response) => break response.into_inner().producer_token,
                Err(status) => history.lock().note(status.into()),
            }
            sleep(PAUSE).await;
        };
        history.lock().written(topic, number);
        // Nobody commits it. The second InitProducer aborts it, or else its timeout does.
        if number % 25 == 0
            && let Some(token) = init("aborter").await
        {
            let _ = client.clone().produce(request(Fate::Aborted, token, 1)).await;
            init("aborter").await;
        }
    }
}

pub(super) async fn take(gateway: SocketAddr, group: &'static str, history: Shared) {
    let mut client = QueueClient::new(channel(&gateway.to_string()).expect("an address"));
    loop {
        let request = with!(proto::TakeRequest {
            group_id: group.into(),
            topics: topics(),
            max_records: 10,
            max_wait_ms: 1_000
        });
        let since = Instant::now();
        let taken = client.take(request).await.map_err(Error::from);
        let taken = taken.map_err(|error| history.lock().note(error));
        for delivery in taken.map(|it| it.into_inner().deliveries).unwrap_or_default() {
            let plan = history.lock().delivered(group, &delivery, since);
            tokio::spawn(settle(client.clone(), group, delivery.token, plan, Arc::clone(&history)));
        }
        sleep(PAUSE).await;
    }
}

async fn settle(
    mut client: QueueClient<Channel>,
    group: &str,
    token: String,
    (place, time, verdict): (usize, Duration, Option<Verdict>),
    history: Shared,
) {
    let mut say = async |verdict: Verdict| {
        let settlements =
            vec![with!(proto::Settlement { token: token.clone(), verdict: verdict.into() })];
        let answer =
            client.settle(proto::SettleRequest { group_id: group.into(), settlements }).await;
        answer.is_ok_and(|it| it.get_ref().results[0].error.is_none())
    };
    let end = Instant::now() + time;
    while end.saturating_duration_since(Instant::now()) > LOCK / 3 {
        sleep(LOCK / 3).await;
        say(Verdict::Renew).await;
    }
    tokio::time::sleep_until(end.into()).await;
    let Some(verdict) = verdict else { return };
    history.lock().said(place, verdict);
    if say(verdict).await {
        history.lock().confirmed(place);
    }
}

pub(super) async fn receive(gateway: SocketAddr, group: &'static str, history: Shared) {
    let client = QueueClient::new(channel(&gateway.to_string()).expect("an address"));
    loop {
        if let Err(status) = stream(client.clone(), group, &history).await {
            history.lock().note(status.into());
        }
        sleep(PAUSE).await;
    }
}

async fn stream(
    mut client: QueueClient<Channel>,
    group: &'static str,
    history: &Shared,
) -> tonic::Result<()> {
    let ((requests, sent), since) = (mpsc::unbounded_channel(), Instant::now());
    let send = move |message| drop(requests.send(proto::ReceiveRequest { message: Some(message) }));
    send(Message::Start(with!(proto::ReceiveStart {
        group_id: group.into(),
        topics: topics(),
        max_unsettled: 10,
        work_time_max_ms: 2 * LOCK.as_millis() as u32
    })));
    let mut responses = client.receive(UnboundedReceiverStream::new(sent)).await?.into_inner();
    let mut places = HashMap::new();
    while let Some(response) = responses.message().await? {
        let mut known = history.lock();
        for result in response.results.iter().filter(|result| result.error.is_none()) {
            known.confirmed(places[&result.token]);
        }
        for delivery in response.deliveries {
            let (place, time, verdict) = known.delivered(group, &delivery, since);
            assert_eq!(places.insert(delivery.token.clone(), place), None, "a token came twice");
            let Some(verdict) = verdict else { continue };
            let (send, history) = (send.clone(), Arc::clone(history));
            tokio::spawn(async move {
                sleep(time).await;
                history.lock().said(place, verdict);
                let settlements = vec![with!(proto::Settlement {
                    token: delivery.token,
                    verdict: verdict.into()
                })];
                send(Message::Settle(proto::Settlements { settlements }));
            });
        }
    }
    Ok(())
}

fn topics() -> Vec<String> {
    TOPICS.map(|(topic, _)| topic.to_owned()).into()
}
