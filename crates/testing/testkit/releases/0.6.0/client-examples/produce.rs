//! Sends three orders as JSON, and prints where each is stored.
//!
//! ```sh
//! cargo run -p thalweg-client --features json --example produce -- 127.0.0.1:9092
//! ```

use std::time::Duration;

use serde::{Deserialize, Serialize};
use thalweg_client::codec::{Json, Utf8};
use thalweg_client::{Client, Topic};

#[derive(Serialize, Deserialize)]
struct Order {
    customer: String,
    cents: u64,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    run(std::env::args().nth(1).as_deref().unwrap_or("127.0.0.1:9092")).await
}

pub(crate) async fn run(bootstrap: &str) -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect(bootstrap).await?;
    let producer = client.producer().set("compression.type", "lz4")?.build().await?;
    let orders = Topic::new("orders")?.keys(Utf8).values(Json::<Order>::new());

    let mut deliveries = Vec::new();
    for (customer, cents) in [("ada", 1250), ("grace", 990), ("ada", 300)] {
        let order = Order { customer: customer.into(), cents };
        // This waits only for room in memory, so the orders share a batch.
        deliveries.push(producer.send(orders.record(&order.customer, &order)).await?);
    }
    for delivery in deliveries {
        let receipt = delivery.await?;
        println!("{} at {:?}", receipt.partition, receipt.offset);
    }
    producer.close(Duration::from_secs(10)).await?;
    Ok(())
}
