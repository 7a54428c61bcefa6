//! Tests of a program's own code, with the in-process broker and a paused clock.
//!
//! ```sh
//! cargo test -p thalweg-client --example test_broker
//! ```

use thalweg_client::codec::Utf8;
use thalweg_client::{Client, Error, Topic};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let bootstrap = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:9092".into());
    greet(&Client::connect(&bootstrap).await?, "ada").await
}

/// The code under test.
async fn greet(client: &Client, name: &str) -> Result<(), Error> {
    let greetings = Topic::new("greetings")?.values(Utf8);
    let producer = client.producer().build().await?;
    producer.send(greetings.keyless(&format!("hello, {name}"))).await?.await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use thalweg_client::Outcome;
    use thalweg_test_broker::{Call, Fault, TestBroker};

    use super::greet;

    #[tokio::test(start_paused = true)]
    async fn a_lost_response_does_not_double_the_greeting() {
        let broker = TestBroker::start().await;
        broker.once(Call::Produce, Fault::CloseAfterApplying);
        greet(&broker.client().await, "ada").await.unwrap();
        assert_eq!(broker.calls(Call::Produce), 2);
        assert_eq!(broker.records("greetings").len(), 1);
    }

    /// The two minutes of `delivery.timeout.ms` pass at once.
    #[tokio::test(start_paused = true)]
    async fn a_silent_broker_leaves_the_outcome_unknown() {
        let broker = TestBroker::start().await;
        broker.from_now(Call::Produce, Fault::Silent);
        let error = greet(&broker.client().await, "ada").await.unwrap_err();
        assert_eq!(error.outcome, Outcome::Unknown);
    }
}
