//! Checks of a heartbeat that do not depend on the state of its group.

use thalweg_client_core::assignor::Assignor;
use thalweg_types::ErrorCode;

use crate::Refusal;
use crate::membership::{LEAVING, check_names};
use crate::request::ConsumerHeartbeat;

pub(crate) fn check_request(
    request: &ConsumerHeartbeat,
    names_bytes_max: usize,
) -> Result<(), Refusal> {
    let invalid = |message: &str| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    let epoch = request.member_epoch;
    let needs_id = request.requires_client_made_id || epoch.0 > 0 || epoch == LEAVING;
    if needs_id && request.member.is_empty() {
        return invalid("the member id must not be empty");
    }
    let (instance, rack) = (request.instance.as_ref(), request.rack.as_deref());
    check_names(request.group.as_str(), request.member.as_str(), epoch, instance, rack)?;
    if epoch.0 == 0 {
        if request.rebalance_timeout_ms.is_none() {
            return invalid("a joining member must set a rebalance timeout");
        }
        if request.owned.as_ref().is_none_or(|owned| !owned.is_empty()) {
            return invalid("a joining member must send an empty list of owned partitions");
        }
        if request.subscribed_names.is_none() && request.subscribed_regex.is_none() {
            return invalid("a joining member must set subscribed topic names or a regex");
        }
    }
    check_sizes(request, names_bytes_max)?;
    if let Some(name) = &request.server_assignor
        && name.parse::<Assignor>().is_err()
    {
        let known: Vec<_> = Assignor::ALL.iter().map(|assignor| assignor.name()).collect();
        let message = format!("unsupported assignor; supported assignors: {}", known.join(", "));
        return Err(Refusal::new(ErrorCode::UnsupportedAssignor, message));
    }
    Ok(())
}

fn check_sizes(request: &ConsumerHeartbeat, bytes_max: usize) -> Result<(), Refusal> {
    let names = request.subscribed_names.iter().flatten();
    if names.map(|name| name.as_str().len()).sum::<usize>() > bytes_max {
        let message =
            format!("the subscribed topic names exceed the limit of {bytes_max} bytes in total");
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    Ok(())
}
