//! Works on one partition with many workers. The steps of each account stay in order, and the accounts do not wait for each other.
//!
//! ```sh
//! cargo run -p thalweg-client --example key_order -- 127.0.0.1:9092
//! ```

use std::time::Duration;

use thalweg_client::codec::Utf8;
use thalweg_client::{Client, Order, Topic};

const ACCOUNTS: u64 = 8;
const STEPS: [&str; 3] = ["open", "pay in", "close"];

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    run(std::env::args().nth(1).as_deref().unwrap_or("127.0.0.1:9092")).await
}

pub(crate) async fn run(bootstrap: &str) -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect(bootstrap).await?;
    let steps = Topic::new("steps")?.keys(Utf8).values(Utf8);
    let producer = client.producer().build().await?;
    for account in (0..ACCOUNTS).map(|number| format!("account {number}")) {
        for step in STEPS.map(str::to_owned) {
            producer.send(steps.record(&account, &step).partition(0)).await?;
        }
    }
    producer.close(Duration::from_secs(10)).await?;

    let listener = client.listener("bank", &steps);
    let running = listener
        .workers(64, Order::Key)
        .each(|step| async move {
            tokio::time::sleep(Duration::from_millis(100)).await;
            println!("{:?}: {:?}", step.key, step.value);
            Ok(())
        })
        .await?;
    while running.figures().finished < ACCOUNTS * STEPS.len() as u64 {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    running.stop(Duration::from_secs(10)).await?;
    Ok(())
}
