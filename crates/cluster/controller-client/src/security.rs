//! Changes of users, ACLs, roles, quotas and the authorization mode.

use thalweg_metadata_core::access::{Altered, Requester, SecurityChange};
use thalweg_metadata_feed::codec::{rule_from_proto, security_request_to_proto};
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{Caller, ErrorCode, LogIndex};

use crate::{Answer, ControllerClient};

impl ControllerClient {
    /// Makes the changes in order, for a client whose permission on the cluster this node has checked (S7). The controller checks the
    /// changes that only an admin may make.
    pub async fn alter_security(
        &self,
        caller: &Caller,
        changes: Vec<SecurityChange>,
    ) -> Result<Answer<Altered>, Error> {
        let Some(observer) = self.observer.clone() else {
            return self.send_security(caller, changes).await;
        };
        let (client, caller) = (self.clone(), caller.clone());
        crate::observer::to_the_end(async move {
            let answer = client.send_security(&caller, changes.clone()).await;
            for (index, change) in changes.iter().enumerate() {
                match answer.as_ref().map(|answer| answer.items.get(index)) {
                    Ok(Some(result)) => observer.altered(&caller, change, result.as_ref()),
                    Ok(None) => {}
                    Err(error) => observer.altered(&caller, change, Err(error)),
                }
            }
            answer
        })
        .await
    }

    async fn send_security(
        &self,
        caller: &Caller,
        changes: Vec<SecurityChange>,
    ) -> Result<Answer<Altered>, Error> {
        let request = security_request_to_proto(&Requester::from(caller), changes);
        let answer = self.client.clone().alter_security(self.timed(request)).await?.into_inner();
        let items = answer.results.into_iter().map(altered).collect();
        Ok(Answer { index: LogIndex(answer.index), items })
    }
}

fn altered(result: proto::SecurityResult) -> Result<Altered, Error> {
    if let Some(error) = result.error {
        return Err(Error::from_detail(error));
    }
    let rules: Result<_, _> = result.removed_rules.into_iter().map(rule_from_proto).collect();
    let removed_rules =
        rules.map_err(|error| Error::new(ErrorCode::UnknownServerError, error.to_string()))?;
    Ok(Altered { is_changed: result.changed, removed_rules })
}
