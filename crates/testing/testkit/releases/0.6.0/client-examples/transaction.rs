//! Books a transfer in two topics: readers with `read_committed` see both entries or neither.
//!
//! ```sh
//! cargo run -p thalweg-client --example transaction -- 127.0.0.1:9092
//! ```

use std::time::Duration;

use thalweg_client::codec::Utf8;
use thalweg_client::{Client, Error, ErrorKind, Outcome, Producer, Topic};

const ATTEMPTS_MAX: u32 = 3;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    run(std::env::args().nth(1).as_deref().unwrap_or("127.0.0.1:9092")).await
}

pub(crate) async fn run(bootstrap: &str) -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect(bootstrap).await?;
    let producer = client.producer().set("transactional.id", "transfers-1")?.build().await?;
    for attempt in 1.. {
        match transfer(&producer, "ada", "grace", 500).await {
            Ok(()) => break,
            Err(error) if may_repeat(&error) && attempt < ATTEMPTS_MAX => eprintln!("{error}"),
            Err(error) => return Err(error.into()),
        }
    }
    println!("committed");
    producer.close(Duration::from_secs(10)).await?;
    Ok(())
}

async fn transfer(producer: &Producer, from: &str, to: &str, cents: u64) -> Result<(), Error> {
    let debits = Topic::new("debits")?.keys(Utf8).values(Utf8);
    let credits = Topic::new("credits")?.keys(Utf8).values(Utf8);
    let (from, to, amount) = (from.to_owned(), to.to_owned(), cents.to_string());

    // An early return drops the transaction, which aborts it.
    let transaction = producer.begin().await?;
    transaction.send(debits.record(&from, &amount)).await?;
    transaction.send(credits.record(&to, &amount)).await?;
    transaction.commit().await
}

/// With an unknown outcome, a second attempt could book the transfer twice.
fn may_repeat(error: &Error) -> bool {
    error.outcome == Outcome::NotApplied && error.kind != ErrorKind::Fenced
}
