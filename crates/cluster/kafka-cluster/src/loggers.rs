//! The log levels of the node that answers, as configs of a "broker logger" resource (KIP-412). A change lasts until the process ends.

use thalweg_controller_client::ConfigEdit;
use thalweg_kafka::messages::describe_configs::DescribeConfigsResourceResult;
use thalweg_telemetry::{log_levels, set_log_levels};
use thalweg_types::ErrorCode;

use crate::{Call, Refusal};

/// Kafka's number of this source of configs.
const DYNAMIC_BROKER_LOGGER: i8 = 6;

pub(crate) fn describe(
    call: &Call<'_>,
    node: &str,
) -> Result<Vec<DescribeConfigsResourceResult>, Refusal> {
    check_node(call, node)?;
    let result = |(name, level): (String, String)| DescribeConfigsResourceResult {
        name: name.into(),
        value: Some(level.into()),
        config_source: DYNAMIC_BROKER_LOGGER,
        ..Default::default()
    };
    Ok(log_levels().into_iter().map(result).collect())
}

pub(crate) fn alter(
    call: &Call<'_>,
    node: &str,
    edits: Vec<(String, ConfigEdit)>,
    validate_only: bool,
) -> Result<(), Refusal> {
    check_node(call, node)?;
    let change = |(name, edit)| match edit {
        ConfigEdit::Set(level) => Ok((name, Some(level))),
        ConfigEdit::Delete => Ok((name, None)),
        ConfigEdit::Append(_) | ConfigEdit::Subtract(_) => {
            Err((ErrorCode::InvalidRequest, "a log level can only be set or deleted".to_owned()))
        }
    };
    let changes = edits.into_iter().map(change).collect::<Result<Vec<_>, _>>()?;
    set_log_levels(&changes, validate_only)
        .map_err(|error| (ErrorCode::InvalidConfig, error.to_string()))
}

fn check_node(call: &Call<'_>, node: &str) -> Result<(), Refusal> {
    let me = call.view(&call.member.image()).me();
    if node.parse() == Ok(me.0) {
        return Ok(());
    }
    Err((
        ErrorCode::InvalidRequest,
        format!("this is node {me}: send logger requests to the node they refer to"),
    ))
}
