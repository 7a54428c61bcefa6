//! Feature levels and voters of different builds.

use thalweg_metadata_core::THALWEG_VERSION;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_level_waits_for_every_voter_and_then_keeps_older_ones_out() {
    let next = own_features().with_next_level(THALWEG_VERSION);
    let level = (*next.levels(THALWEG_VERSION).end()).into();
    let mut cluster = Cluster { features: next.clone(), ..Cluster::new() };
    for id in 1..=3 {
        cluster.start(id).await;
    }
    cluster.join().await;
    let mut client = ControllerClient::new(cluster.channel());
    let updates =
        vec![proto::FeatureUpdate { name: THALWEG_VERSION.to_owned(), level, downgrade: false }];
    let raise = proto::UpdateFeaturesRequest { updates, validate_only: false };

    let follower = cluster.active().await % 3 + 1;
    stop(&mut cluster, follower).await;
    let refused = Error::from(client.update_features(raise.clone()).await.unwrap_err());
    assert!(
        refused.message.contains(&format!("by controller {follower} (unreachable).")),
        "{refused}"
    );

    cluster.features = own_features();
    cluster.start(follower).await;
    cluster.start(4).await;
    let refused = Error::from(client.update_features(raise.clone()).await.unwrap_err());
    assert_eq!(refused.code, ErrorCode::InvalidUpdateVersion);
    assert!(refused.message.contains(&format!("by controller {follower}.")), "{refused}");

    stop(&mut cluster, follower).await;
    cluster.features = next;
    cluster.start(follower).await;
    client.update_features(raise).await.unwrap();

    let older = proto::AddVoterRequest { node_id: 4, endpoint: cluster.endpoint(4) };
    let refused = Error::from(client.add_voter(older).await.unwrap_err());
    assert!(refused.message.contains(&format!("{THALWEG_VERSION} at level {level}")), "{refused}");
    cluster.stop().await;
}

async fn stop(cluster: &mut Cluster, id: u64) {
    let Member { handle, server } = cluster.members.remove(&id).unwrap();
    handle.shutdown().await;
    server.shutdown().await;
}
