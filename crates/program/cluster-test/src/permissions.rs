//! Asks for every permission of the run before it creates anything. A run that could create but not delete would leave its topics behind.

use futures_util::future::try_join_all;
use thalweg_proto::security::v1::{ExplainRequest, ExplainResponse, Mode, WhoAmIRequest};
use thalweg_types::access::Operation::{self, Create, Delete, Read, Write};
use thalweg_types::access::ResourceType::{self, Group, Topic, TransactionalId};

use crate::names::{PREFIX, Part};
use crate::run::Run;
use crate::step::{Fault, GATEWAY, Problem};
use crate::topics;

/// Each kind of resource, with its flag in `thalweg acl` and the operations that the run needs on it.
const NEEDED: [(ResourceType, &str, &[Operation]); 3] = [
    (Topic, "--topic", &[Create, Delete, Read, Write]),
    (Group, "--group", &[Delete, Read]),
    (TransactionalId, "--transactional-id", &[Write]),
];

struct Answer {
    resource: ResourceType,
    operation: Operation,
    decision: ExplainResponse,
}

pub(crate) async fn check(run: &Run<'_>, has_load: bool) -> Result<String, Problem> {
    let Some(principal) = restricted_user(run).await? else {
        return Ok("ACLs are not enforced".to_owned());
    };
    let ask = async || {
        let mut questions = Vec::new();
        for (resource, _, operations) in NEEDED {
            for part in parts(resource, has_load) {
                questions.extend(operations.iter().map(|it| explain(run, *it, resource, part)));
            }
        }
        try_join_all(questions).await
    };
    let mut answers = run.steps.retried(GATEWAY, "look up the permissions", ask).await?;
    answers.retain(|answer| !answer.decision.allowed);
    if answers.is_empty() {
        Ok(principal)
    } else {
        Err(Problem::Failed { service: None, text: advice(&principal, &answers) })
    }
}

/// Skips a check that needs a further permission on a topic, if the user lacks it.
pub(crate) async fn require(
    run: &Run<'_>,
    operation: Operation,
    part: Part,
) -> Result<(), Problem> {
    let Some(principal) = restricted_user(run).await? else { return Ok(()) };
    let ask = async || explain(run, operation, Topic, part).await;
    if run.steps.retried(GATEWAY, "look up the permissions", ask).await?.decision.allowed {
        return Ok(());
    }
    let (who, word) = (shell_word(&principal), operation.to_string().to_lowercase());
    Err(Problem::Skipped(format!(
        "{principal} lacks a permission. An admin can grant it with:\n\
         thalweg acl allow {who} {word} --topic {PREFIX} --prefix"
    )))
}

/// The user's principal. `None` if ACLs are not enforced.
async fn restricted_user(run: &Run<'_>) -> Result<Option<String>, Problem> {
    let who = async || Ok(run.gateway.security().who_am_i(WhoAmIRequest {}).await?.into_inner());
    let who = run.steps.retried(GATEWAY, "look up the user", who).await?;
    Ok((who.mode() == Mode::On).then_some(who.principal))
}

/// The names that the run uses for this kind of resource.
fn parts(resource: ResourceType, has_load: bool) -> Vec<Part> {
    let load = has_load.then_some(Part::Load);
    match resource {
        Topic => topics::PARTS.into_iter().chain(load).collect(),
        Group => [Part::Group, Part::Queue].into_iter().chain(load).collect(),
        _ => vec![Part::Committed, Part::Aborted],
    }
}

async fn explain(
    run: &Run<'_>,
    operation: Operation,
    resource: ResourceType,
    part: Part,
) -> Result<Answer, Fault> {
    let request = ExplainRequest {
        operation: operation.code().into(),
        resource_type: resource.code().into(),
        name: run.names.of(part),
        ..ExplainRequest::default()
    };
    let decision = run.gateway.security().explain(request).await?.into_inner();
    Ok(Answer { resource, operation, decision })
}

/// The commands that grant what was refused.
fn advice(principal: &str, refused: &[Answer]) -> String {
    let mut lines = vec![format!("{principal} lacks permissions. An admin can grant them with:")];
    for (resource, flag, operations) in NEEDED {
        let lacks = |operation: &&Operation| {
            refused.iter().any(|it| it.resource == resource && it.operation == **operation)
        };
        let words: Vec<_> = operations.iter().filter(lacks).map(ToString::to_string).collect();
        if !words.is_empty() {
            let (who, words) = (shell_word(principal), words.join(",").to_lowercase());
            lines.push(format!("thalweg acl allow {who} {words} {flag} {PREFIX} --prefix"));
        }
    }
    // Only a deny ACL can decide a refusal.
    if let Some(denied) = refused.iter().find(|answer| answer.decision.rule.is_some()) {
        lines.push(format!("A deny ACL must be removed too: {}", denied.decision.reason));
    }
    lines.join("\n")
}

/// The name from a certificate may contain spaces and quotes. No name contains the NUL that `shlex` refuses.
fn shell_word(text: &str) -> String {
    shlex::try_quote(text).unwrap_or_default().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_has_one_command_for_each_kind_of_resource_and_names_a_deny_acl() {
        let refused = |resource, operation, rule| {
            let decision = ExplainResponse { rule, reason: "why".to_owned(), ..Default::default() };
            Answer { resource, operation, decision }
        };
        let answers = [
            refused(Topic, Write, None),
            refused(Topic, Write, None),
            refused(Topic, Create, Some(Default::default())),
            refused(TransactionalId, Write, None),
        ];
        assert_eq!(
            advice("User:CN=O'Neil", &answers).lines().skip(1).collect::<Vec<_>>(),
            [
                r#"thalweg acl allow "User:CN=O'Neil" create,write --topic thalweg-test- --prefix"#,
                r#"thalweg acl allow "User:CN=O'Neil" write --transactional-id thalweg-test- --prefix"#,
                "A deny ACL must be removed too: why",
            ]
        );
    }
}
