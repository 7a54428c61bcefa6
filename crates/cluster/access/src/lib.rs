//! Applies the security metadata to clients: credentials, ACLs, quotas and audit.
//!
//! | topic | modules |
//! |---|---|
//! | passwords | `users` |
//! | the decision for a Kafka call or gRPC method | `authorizer` |
//! | quotas | `quota` |

mod authorizer;
mod quota;
mod users;

pub use authorizer::{
    Authorizer, Decision, Observer, Outcome, Refusal, Rights, allow_command, own_caller,
};
pub use quota::{Account, Meters, Mutation, NamedTopic, PAUSE_MAX};
pub use users::ClusterUsers;
