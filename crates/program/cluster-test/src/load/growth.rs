//! Adds a partition to the load's topic while the others are written.

use thalweg_proto::admin::v1::{CreatePartitionsRequest, NewPartitions};
use thalweg_types::ErrorCode;

use crate::names::Part;
use crate::run::Run;
use crate::step::{CONTROLLER, Fault, Problem};

/// `partition_count` includes the new one.
pub(super) async fn add_partition(run: &Run<'_>, partition_count: usize) -> Result<(), Problem> {
    let topic = run.names.of(Part::Load);
    let add = async || {
        let wanted = NewPartitions {
            topic: topic.clone(),
            partition_count: partition_count as u32,
            assignments: Vec::new(),
        };
        let request = CreatePartitionsRequest { topics: vec![wanted], ..Default::default() };
        let created = run.gateway.admin().create_partitions(request).await?.into_inner().topics;
        match created.into_iter().try_for_each(|created| Fault::check(created.error)) {
            // An earlier attempt has added it.
            Err(fault) if fault.is(ErrorCode::InvalidPartitions) => Ok(()),
            other => other,
        }
    };
    run.steps.retried(CONTROLLER, "add a partition", add).await
}
