//! Sets the replication throttle temporarily, and restores the previous value.

use thalweg_proto::admin::v1 as proto;

use crate::arguments::values::Rate;
use crate::client::{Failure, Server};

/// Bytes a second that each broker sends to replicas that are not in sync.
const CONFIG: &str = "leader.replication.throttled.rate";

/// Remembers the previous throttle. Nothing is restored if this command set no throttle.
#[derive(Debug)]
pub(super) struct Throttle {
    /// `None` if there is nothing to restore. Otherwise the previous cluster-wide value, if there was one.
    before: Option<Option<String>>,
}

impl Throttle {
    pub(super) async fn set(server: &Server, rate: Option<Rate>) -> Result<Self, Failure> {
        let Some(Rate(rate)) = rate else { return Ok(Self { before: None }) };
        let before = read(server).await?;
        write(server, Some(rate.to_string())).await?;
        Ok(Self { before: Some(before) })
    }

    pub(super) async fn put_back(self, server: &Server) -> Result<(), Failure> {
        match self.before {
            None => Ok(()),
            Some(before) => write(server, before).await,
        }
    }
}

fn all_brokers() -> proto::ConfigResource {
    let all = proto::config_resource::AllBrokers {};
    proto::ConfigResource { resource: Some(proto::config_resource::Resource::AllBrokers(all)) }
}

/// The value that holds for all brokers that have none of their own; `None`: not set.
async fn read(server: &Server) -> Result<Option<String>, Failure> {
    let request = proto::DescribeConfigsRequest { resources: vec![all_brokers()] };
    let answer =
        server.admin().describe_configs(request).await.map_err(|status| server.failed(status))?;
    let resources = answer.into_inner().resources;
    let configs = resources.into_iter().flat_map(|resource| resource.configs);
    let found = configs.filter(|config| config.name == CONFIG).find_map(|config| {
        let is_set = |value: &proto::ConfigValue| {
            value.name == CONFIG && value.source() == proto::ConfigSource::AllBrokers
        };
        config.values.into_iter().find(is_set)
    });
    Ok(found.map(|found| found.value))
}

async fn write(server: &Server, value: Option<String>) -> Result<(), Failure> {
    let change = match value {
        Some(value) => proto::config_change::Change::Set(value),
        None => proto::config_change::Change::Unset(proto::config_change::Unset {}),
    };
    let changes = vec![proto::ConfigChange { name: CONFIG.to_owned(), change: Some(change) }];
    let alteration = proto::ConfigAlteration { resource: Some(all_brokers()), changes };
    let request =
        proto::AlterConfigsRequest { alterations: vec![alteration], validate_only: false };
    let answer =
        server.admin().alter_configs(request).await.map_err(|status| server.failed(status))?;
    match answer.into_inner().resources.into_iter().find_map(|resource| resource.error) {
        Some(error) => Err(Failure::refused(CONFIG, error)),
        None => Ok(()),
    }
}
