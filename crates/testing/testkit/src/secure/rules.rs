//! The rules of one user, set through Kafka's calls, and the sets of rules with which a permission is tried.

use std::time::Duration;

use thalweg_kafka::messages::create_acls::AclCreation;
use thalweg_kafka::messages::delete_acls::DeleteAclsFilter;
use thalweg_kafka::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse,
};
use thalweg_types::access::{Operation, Right};
use tokio::time::{sleep, timeout};

use crate::wire::Connection;

// Kafka's numbers.
const ANY: i8 = 1;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

const PATIENCE: Duration = Duration::from_secs(60);

/// Changes the rules of one user.
#[derive(Debug)]
pub struct Rules {
    /// Logged in as a user who may do everything.
    pub admin: Connection,
    principal: String,
}

/// One set of rules, for a call that needs some rights.
#[derive(Debug)]
pub struct Trial {
    pub name: String,
    pub allowed: Vec<Right<'static>>,
    pub denied: Vec<Right<'static>>,
    pub is_enough: bool,
}

impl Rules {
    pub fn new(admin: Connection, user: &str) -> Self {
        Self { admin, principal: format!("User:{user}") }
    }

    /// The user has exactly these rules afterwards, at the node that `admin` is connected to.
    pub async fn set(&mut self, allowed: &[Right<'_>], denied: &[Right<'_>]) {
        let all = DeleteAclsFilter {
            resource_type_filter: ANY,
            resource_name_filter: None,
            pattern_type_filter: ANY,
            principal_filter: Some(self.principal.as_str().into()),
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
        };
        let request = DeleteAclsRequest { filters: vec![all] };
        let deleted: DeleteAclsResponse = self.admin.call(3, request).await.expect("an answer");
        assert!(deleted.filter_results.iter().all(|one| one.error_code == 0), "{deleted:?}");
        self.wait_for(0).await;

        let rule = |right: &Right<'_>, permission_type| AclCreation {
            resource_type: right.resource.code(),
            resource_name: right.name.into(),
            principal: self.principal.as_str().into(),
            host: "*".into(),
            operation: right.operation.code(),
            permission_type,
            ..Default::default()
        };
        let allows = allowed.iter().map(|right| rule(right, ALLOW));
        let creations: Vec<_> = allows.chain(denied.iter().map(|it| rule(it, DENY))).collect();
        if !creations.is_empty() {
            let request = CreateAclsRequest { creations };
            let created: CreateAclsResponse = self.admin.call(3, request).await.expect("an answer");
            assert!(created.results.iter().all(|one| one.error_code == 0), "{created:?}");
            self.wait_for(allowed.len() + denied.len()).await;
        }
    }

    /// Waits until the node knows of so many rules of the user.
    pub async fn wait_for(&mut self, count: usize) {
        let request = DescribeAclsRequest {
            resource_type_filter: ANY,
            resource_name_filter: None,
            pattern_type_filter: ANY,
            principal_filter: Some(self.principal.as_str().into()),
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
        };
        let known = async {
            loop {
                let listed: DescribeAclsResponse =
                    self.admin.call(3, request.clone()).await.expect("an answer");
                if listed.resources.iter().map(|one| one.acls.len()).sum::<usize>() == count {
                    return;
                }
                sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(PATIENCE, known).await.expect("the node learns of the rules");
    }
}

impl Trial {
    /// Each right replaced by all others on its resource, then one denied, and last exactly enough.
    pub fn all(needs: &[Right<'static>]) -> Vec<Self> {
        let without = |missing: &Right<'static>| {
            let on_same = Operation::ALL.map(|operation| Right { operation, ..*missing });
            let mut allowed: Vec<_> = needs.iter().copied().filter(|it| it != missing).collect();
            let others =
                on_same.into_iter().filter(|it| !includes(it.operation, missing.operation));
            allowed.extend(others.filter(|it| !needs.contains(it)));
            Self {
                name: format!("without {missing}"),
                allowed,
                denied: Vec::new(),
                is_enough: false,
            }
        };
        let with = |name: &str, denied: Vec<_>| Self {
            name: name.to_owned(),
            allowed: needs.to_vec(),
            is_enough: denied.is_empty(),
            denied,
        };
        let denied = needs.last().map(|last| with("denied", vec![*last]));
        needs.iter().map(without).chain(denied).chain([with("enough", Vec::new())]).collect()
    }
}

fn includes(wider: Operation, narrower: Operation) -> bool {
    use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    wider == narrower
        || matches!(
            (wider, narrower),
            (All, _) | (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
        )
}
