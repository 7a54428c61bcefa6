//! Topics of the cluster under measurement, and their state as a gateway tells it.

use std::thread;
use std::time::{Duration, Instant};

use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_proto::admin::v1::{self as admin, TopicDescription};
use thalweg_rpc::channel;
use thalweg_testkit::cluster::Cluster;
use thalweg_testkit::finish;

pub(crate) const TOPIC: &str = "figures";

pub(crate) const PATIENCE: Duration = Duration::from_secs(180);

pub(crate) fn create(cluster: &Cluster, topic: &str, partitions: usize, replicas: usize) {
    let (count, replicas) = (partitions.to_string(), replicas.to_string());
    let counts = ["--partitions", &count, "--replication-factor", &replicas];
    let arguments = [&["topic", "create", topic][..], &counts].concat();
    finish(&mut cluster.command(&arguments), b"").expect_success();
}

pub(crate) fn describe(cluster: &Cluster, topic: &str) -> Option<TopicDescription> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    runtime.block_on(async {
        let mut client = AdminClient::new(channel(&cluster.grpc(1).to_string()).ok()?);
        let names = vec![topic.to_owned()];
        let request = admin::DescribeTopicsRequest { names, ..Default::default() };
        client.describe_topics(request).await.ok()?.into_inner().topics.pop()
    })
}

/// Waits until every replica is in sync.
///
/// # Panics
/// When one is not in time; says of which partition.
pub(crate) fn wait_in_sync(cluster: &Cluster, topic: &str, partitions: usize) {
    let waiting = Instant::now();
    loop {
        let mut state = describe(cluster, topic).unwrap_or_default();
        let known = state.partitions.len();
        state.partitions.retain(|it| it.in_sync_replicas.len() < it.replicas.len());
        if known == partitions && state.partitions.is_empty() {
            return;
        }
        let (lacking, one) = (state.partitions.len(), state.partitions.first());
        let what = "are known, and so many of them lack a replica in sync";
        assert!(waiting.elapsed() < PATIENCE, "{known} partitions {what}: {lacking}, {one:?}");
        thread::sleep(Duration::from_millis(100));
    }
}
