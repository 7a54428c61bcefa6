//! Prints the records of a topic as a member of a group, until none has come for ten seconds.
//!
//! ```sh
//! cargo run -p thalweg-client --example consume -- 127.0.0.1:9092
//! ```

use std::time::Duration;

use thalweg_client::codec::Utf8;
use thalweg_client::{Client, Topic};
use tokio::time::timeout;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    run(std::env::args().nth(1).as_deref().unwrap_or("127.0.0.1:9092")).await
}

pub(crate) async fn run(bootstrap: &str) -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect(bootstrap).await?;
    let orders = Topic::new("orders")?.keys(Utf8).values(Utf8);

    let builder = client.consumer("printer");
    let mut consumer = builder.topics(&["orders"]).build().await?;
    while let Ok(records) = timeout(Duration::from_secs(10), consumer.poll()).await {
        for record in records? {
            let order = orders.read(record).await?;
            println!("{} at {}: {:?}", order.partition, order.offset, order.value);
        }
    }
    consumer.close(Duration::from_secs(10)).await?;
    Ok(())
}
