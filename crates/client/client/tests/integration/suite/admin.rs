//! Every administrative call on a real server, with what it must change or show.

use std::collections::BTreeMap;

use thalweg_client::admin::{
    Acl, AclFilter, AclOperation, ConfigChange, ConfigResource, ConfigSource, Election,
    FeatureChange, GroupType, IsolationLevel, NewCredential, NewTopic, OffsetSpec, PatternType,
    QuotaEntity, ResourceType, ScramMechanism,
};
use thalweg_client::{Admin, Client, Error, ErrorCode, ErrorKind, Offset, Timestamp, Topic};

use super::eventually;

/// `name` keeps several runs on one cluster apart.
pub(super) async fn every_call(name: &str, bootstrap: &str) {
    let client =
        eventually("the cluster is up", async || Client::connect(bootstrap).await.ok()).await;
    let (admin, topic) = (client.admin(), Topic::new(name).expect("a valid name"));
    let calls = async {
        topics(&admin, name).await?;
        configs(&admin, name).await?;
        records(&client, &topic).await?;
        groups(&admin, &topic).await?;
        replicas(&admin, &topic).await?;
        transactions(&admin, name).await?;
        cluster(&admin).await?;
        rights(&admin, name).await?;
        users_and_quotas(&admin, name).await?;
        admin.delete_topics(&[name]).await.all()
    };
    Box::pin(calls).await.unwrap_or_else(|error| panic!("{name}: {error}"));
    let is_gone =
        async || admin.list_topics().await.ok()?.iter().all(|it| it.name != name).then_some(());
    eventually("the topic is gone", is_gone).await;
}

fn code<T>(result: &Result<T, Error>) -> Option<ErrorCode> {
    result.as_ref().err()?.code
}

async fn topics(admin: &Admin, name: &str) -> Result<(), Error> {
    let topics = [NewTopic::new("orders").partitions(3).config("retention.ms", "86400000")];
    admin.validate_topics(&topics).await.all()?;
    assert_eq!(
        admin.describe_topics(&["orders"]).await.all().map_err(|it| it.kind),
        Err(ErrorKind::UnknownTopic)
    );

    let topics =
        [NewTopic::new(name).config("retention.ms", "-1"), NewTopic::new("none").partitions(0)];
    let created = admin.create_topics(&topics).await;
    assert_eq!(
        (code(&created[name]), code(&created["none"])),
        (None, Some(ErrorCode::InvalidPartitions))
    );
    admin.create_partitions(&[(name, 2)]).await.all()?;
    let described = eventually("the topic has two leaders", async || {
        let topic = admin.describe_topics(&[name]).await.all().ok()?.remove(name)?;
        (topic.partitions.iter().filter_map(|it| it.leader).count() == 2).then_some(topic)
    });
    let described = described.await;
    assert!(described.id.is_some() && !described.is_internal, "{described:?}");
    assert_eq!(described.partitions[1].index, 1);
    Ok(())
}

async fn configs(admin: &Admin, name: &str) -> Result<(), Error> {
    let topic = ConfigResource::topic(name);
    let wrong =
        admin.alter_configs(&[(topic.clone(), &[ConfigChange::Set("segment.ms", "soon")])]).await;
    assert_eq!(code(&wrong[&topic]), Some(ErrorCode::InvalidConfig));
    let changes = [
        ConfigChange::Set("max.message.bytes", "5000"),
        ConfigChange::Append("cleanup.policy", "compact"),
    ];
    admin.alter_configs(&[(topic.clone(), &changes)]).await.all()?;
    admin
        .alter_configs(&[(topic.clone(), &[ConfigChange::Reset("cleanup.policy")])])
        .await
        .all()?;
    eventually("the configs show", async || {
        let configs = admin
            .describe_configs(std::slice::from_ref(&topic))
            .await
            .all()
            .ok()?
            .remove(&topic)?;
        let (size, policy) = (&configs["max.message.bytes"], &configs["cleanup.policy"]);
        let is_set = size.value.as_deref() == Some("5000") && size.source == ConfigSource::Resource;
        (is_set && policy.source != ConfigSource::Resource).then_some(())
    })
    .await;
    Ok(())
}

async fn records(client: &Client, topic: &Topic) -> Result<(), Error> {
    let (admin, producer, at) =
        (client.admin(), client.producer().build().await?, topic.partition(1));
    for time in [1_000, 3_000, 2_000] {
        producer
            .send(topic.encoded(Some(b"k"), Some(b"v")).partition(1).timestamp(Timestamp(time)))
            .await?
            .await?;
    }
    let producers = admin.describe_producers(std::slice::from_ref(&at)).await.all()?;
    assert_eq!(producers[&at].iter().map(|it| it.last_sequence).collect::<Vec<_>>(), [Some(2)]);
    assert_eq!(admin.delete_records(&[(at.clone(), Some(Offset(1)))]).await.all()?[&at], Offset(1));
    for (spec, expected) in [
        (OffsetSpec::Earliest, Some(1)),
        (OffsetSpec::Latest, Some(3)),
        (OffsetSpec::MaxTimestamp, Some(1)),
        (OffsetSpec::Time(Timestamp(2_500)), Some(1)),
        (OffsetSpec::Time(Timestamp(3_001)), None),
    ] {
        let listed =
            admin.list_offsets(&[(at.clone(), spec)], IsolationLevel::ReadCommitted).await.all()?;
        assert_eq!(listed[&at].map(|it| it.offset.0), expected, "{spec:?}");
    }
    Ok(())
}

async fn groups(admin: &Admin, topic: &Topic) -> Result<(), Error> {
    let group = format!("{}-idle", topic.name());
    let offsets = [(topic.partition(0), Offset(0)), (topic.partition(1), Offset(2))];
    admin.alter_group_offsets(&group, &offsets).await.all()?;
    admin.delete_group_offsets(&group, &[topic.partition(0)]).await.all()?;
    let committed = admin.list_group_offsets(&group).await?;
    assert_eq!(
        committed.into_iter().map(|(at, it)| (at, it.offset)).collect::<Vec<_>>(),
        offsets[1..]
    );

    assert_eq!(admin.list_groups().await?.iter().filter(|it| it.id == group).count(), 1);
    let described = admin.describe_groups(&[&group, "nobody"]).await;
    assert_eq!(code(&described["nobody"]), Some(ErrorCode::GroupIdNotFound));
    let idle = described[&group].clone()?;
    assert_eq!((idle.group_type, idle.state.as_str()), (GroupType::Classic, "Empty"));
    assert_eq!(
        code(&admin.remove_members(&group, &["absent"]).await["absent"]),
        Some(ErrorCode::UnknownMemberId)
    );

    admin.delete_groups(&[&group]).await.all()?;
    assert!(admin.list_group_offsets(&group).await?.is_empty());
    Ok(())
}

async fn replicas(admin: &Admin, topic: &Topic) -> Result<(), Error> {
    let (name, at) = (topic.name().as_str(), topic.partition(1));
    let present = admin.describe_topics(&[name]).await.all()?[name].partitions[1].clone();
    let mut rotated = present.replicas.clone();
    rotated.rotate_left(1);
    admin.alter_reassignments(&[(at.clone(), Some(rotated.clone()))]).await.all()?;
    eventually("the replicas are rotated", async || {
        let topics = admin.describe_topics(&[name]).await.all().ok()?;
        (topics[name].partitions[1].replicas == rotated
            && admin.list_reassignments().await.ok()?.is_empty())
        .then_some(())
    })
    .await;
    let cancelled = admin.alter_reassignments(&[(at.clone(), None)]).await;
    assert_eq!(code(&cancelled[&at]), Some(ErrorCode::NoReassignmentInProgress));
    admin.elect_leaders(Election::Preferred, std::slice::from_ref(&at)).await.all()?;
    assert!(!admin.elect_leaders(Election::Preferred, std::slice::from_ref(&at)).await.all()?[&at]);

    let nodes: Vec<_> = admin.describe_cluster().await?.nodes.iter().map(|node| node.id).collect();
    let dirs = admin.describe_log_dirs(&nodes).await.all()?;
    let mut sizes = dirs.values().flatten().filter_map(|dir| dir.replicas.get(&at));
    assert!(sizes.any(|replica| replica.size_bytes > 0), "{dirs:?}");
    Ok(())
}

async fn transactions(admin: &Admin, name: &str) -> Result<(), Error> {
    let id = format!("{name}-idle");
    admin.fence_producer(&id).await?;
    admin.fence_producer(&id).await?;
    let described = admin.describe_transactions(&[&id, "nobody"]).await;
    assert_eq!(code(&described["nobody"]), Some(ErrorCode::TransactionalIdNotFound));
    let idle = described[&id].clone()?;
    assert_eq!((idle.state.as_str(), idle.producer_epoch), ("Empty", 1));
    let listed = admin.list_transactions().await?;
    assert_eq!(
        listed.iter().find(|it| it.id == id).map(|it| it.producer_id),
        Some(idle.producer_id)
    );
    Ok(())
}

async fn cluster(admin: &Admin) -> Result<(), Error> {
    assert!(admin.describe_cluster().await?.id.is_some());
    let quorum = admin.describe_quorum().await?;
    assert_eq!(quorum.voters.iter().filter(|voter| voter.id == quorum.leader).count(), 1);
    let feature = "transaction.version";
    assert_eq!(admin.describe_features().await?[feature].level, 2);
    admin.update_features(&[(feature, FeatureChange::Upgrade(2))]).await.all()?;
    assert!(
        admin.update_features(&[(feature, FeatureChange::Upgrade(99))]).await[feature].is_err()
    );
    assert_eq!(code(&admin.unregister_broker(999).await), Some(ErrorCode::BrokerIdNotRegistered));
    Ok(())
}

async fn rights(admin: &Admin, name: &str) -> Result<(), Error> {
    let principal = format!("User:{name}");
    let read = Acl::allow(&principal, AclOperation::Read, ResourceType::Topic, "orders-");
    let acls = [
        Acl { pattern: PatternType::Prefixed, ..read },
        Acl::allow_on_cluster(&principal, AclOperation::Describe),
    ];
    admin.create_acls(&acls).await.all()?;
    let filter = AclFilter { principal: Some(principal), ..AclFilter::default() };
    eventually("the rules show", async || {
        (admin.describe_acls(&filter).await.ok()? == acls).then_some(())
    })
    .await;
    let first = AclFilter::from(acls[0].clone());
    assert_eq!(admin.delete_acls(std::slice::from_ref(&first)).await.all()?[&first], acls[..1]);
    Ok(())
}

async fn users_and_quotas(admin: &Admin, name: &str) -> Result<(), Error> {
    let mechanism = ScramMechanism::Sha512;
    admin
        .set_credentials(&[NewCredential::with_iterations(name, mechanism, "pencil", 4_100)?])
        .await
        .all()?;
    let credentials =
        eventually("the user shows", async || admin.list_users().await.ok()?.remove(name)).await;
    assert_eq!(credentials, BTreeMap::from([(mechanism, 4_100)]));
    admin.delete_credentials(&[(name, mechanism)]).await.all()?;

    let entity = QuotaEntity {
        client_id: QuotaEntity::client_id("app").client_id,
        ..QuotaEntity::user(name)
    };
    admin.alter_quotas(&[(entity.clone(), "producer_byte_rate", Some(1e6))]).await.all()?;
    let quotas =
        eventually("the quota shows", async || admin.list_quotas().await.ok()?.remove(&entity))
            .await;
    assert_eq!(quotas, BTreeMap::from([("producer_byte_rate".to_owned(), 1e6)]));
    admin.alter_quotas(&[(entity, "producer_byte_rate", None)]).await.all().map(drop)
}
