//! DescribeConfigs, for the few configs that have an effect here.

use thalweg_kafka::messages::describe_configs::{
    DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResult,
};
use thalweg_kafka::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use thalweg_types::{ErrorCode, TimestampType};

use super::Asked;
use crate::state::{State, TopicKey};

/// The types of resources.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

impl Asked<'_> {
    pub(super) fn describe_configs(
        self,
        state: &mut State,
        request: DescribeConfigsRequest,
    ) -> DescribeConfigsResponse {
        let results = request.resources.into_iter().map(|resource| {
            let configs = self.configs(state, &resource);
            let error_code = configs.as_ref().err().map_or(0, |code| code.code());
            let wanted = configs.into_iter().flatten().filter(|(name, _)| {
                let keys = resource.configuration_keys.as_ref();
                keys.is_none_or(|keys| keys.iter().any(|key| key.as_str() == *name))
            });
            let entries = wanted.map(|(name, value)| DescribeConfigsResourceResult {
                name: name.into(),
                value: Some(value.into()),
                read_only: true,
                ..Default::default()
            });
            DescribeConfigsResult {
                error_code,
                error_message: None,
                configs: entries.collect(),
                resource_type: resource.resource_type,
                resource_name: resource.resource_name,
            }
        });
        DescribeConfigsResponse { results: results.collect(), ..Default::default() }
    }

    fn configs(
        self,
        state: &mut State,
        resource: &DescribeConfigsResource,
    ) -> Result<[(&'static str, String); 2], ErrorCode> {
        match resource.resource_type {
            BROKER => Ok([
                ("num.partitions", self.node.shared.options.partitions.to_string()),
                ("default.replication.factor", state.nodes.len().to_string()),
            ]),
            TOPIC => {
                let log = state.topics.log(TopicKey::Name(&resource.resource_name), 0)?;
                let config = log.rules().config();
                let timestamp_type = match config.timestamp_type {
                    TimestampType::CreateTime => "CreateTime",
                    TimestampType::LogAppendTime => "LogAppendTime",
                };
                Ok([
                    ("max.message.bytes", config.max_message_bytes.to_string()),
                    ("message.timestamp.type", timestamp_type.to_owned()),
                ])
            }
            _ => Err(ErrorCode::InvalidRequest),
        }
    }
}
