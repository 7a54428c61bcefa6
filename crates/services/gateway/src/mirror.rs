//! The Mirror service. Changes of state go to the controller, and appends to the leaders of their partitions.

mod logs;
pub(crate) mod monitor;

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_access::NamedTopic;
use thalweg_metadata_core::Image;
use thalweg_mirror_core::problem::topics_in;
use thalweg_proto::mirror::v1 as proto;
use thalweg_proto::mirror::v1::mirror_change::Change;
use thalweg_rpc::Error;
use thalweg_types::access::Operation::{Delete, Describe};
use tonic::Response;

use crate::admin::{audited, methods};
use crate::call::Call;
use crate::convert;
use crate::rights::keep_visible;
use crate::shared::Shared;

const CREATED_MAX: usize = 1_000;

/// Topics or partitions in one call.
const ITEMS_MAX: usize = 10_000;

const PROBLEMS_MAX: usize = 100;

/// It stands for all such problems, because one of them can hold up the offsets of the topics that the caller sees.
const HIDDEN_PROBLEM: &str = "a copier has a problem with a topic that your permissions hide";

/// Implements `thalweg.mirror.v1.Mirror`.
pub(crate) struct MirrorService(pub(crate) Arc<Shared>);

methods! {
    impl proto::mirror_server::Mirror => MirrorService.0;
    describe_mirrors(DescribeMirrorsRequest) -> DescribeMirrorsResponse = describe;
    create_mirrors(CreateMirrorsRequest) -> CreateMirrorsResponse = create;
    alter_mirrors(AlterMirrorsRequest) -> AlterMirrorsResponse = alter;
    report_progress(ReportProgressRequest) -> ReportProgressResponse = report;
    describe_logs(DescribeLogsRequest) -> DescribeLogsResponse = logs::describe;
    append(AppendRequest) -> AppendResponse = logs::append;
}

async fn describe(
    call: &Call,
    _: proto::DescribeMirrorsRequest,
) -> Result<proto::DescribeMirrorsResponse, Error> {
    let mut found = call.controller().describe_mirrors().await?;
    let rights = call.rights()?;
    found.filtered =
        Some(keep_visible(&mut found.topics, |it| rights.allows(Describe.on_topic(&it.name))));
    let image = call.image();
    let is_visible = |problem: &String| {
        let names = topics_in(problem, |name| image.topic(name).is_some());
        names.into_iter().all(|name| rights.allows(Describe.on_topic(name)))
    };
    if keep_visible(&mut found.problems, is_visible) {
        found.problems.push(HIDDEN_PROBLEM.to_owned());
    }
    found.owners.retain(|it| {
        (it.topic.is_empty() || rights.allows(Describe.on_topic(&it.topic)))
            && (it.group_id.is_empty() || rights.allows(Describe.on_group(&it.group_id)))
    });
    Ok(found)
}

async fn create(
    call: &Call,
    request: proto::CreateMirrorsRequest,
) -> Result<proto::CreateMirrorsResponse, Error> {
    convert::some_but_at_most("topics", request.topics.len(), CREATED_MAX)?;
    let rights = call.rights()?;
    for topic in &request.topics {
        rights.check_creation(&topic.name)?;
        if !topic.replaces_topic_id.is_empty() {
            rights.check(Delete.on_topic(&topic.name))?;
        }
    }
    let names: Vec<_> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let changing = call.changing(names.iter().map(|name| NamedTopic::Name(name)))?;
    let replaces = request.topics.iter().any(|topic| !topic.replaces_topic_id.is_empty());
    let action = if replaces { "recopy-mirror" } else { "create-mirror" };
    let controller = call.controller();
    let work = async move { Ok(Response::new(controller.create_mirrors(request).await?)) };
    let answer = audited(call, action, names.join(", "), work).await?;
    call.see(answer.index).await;
    changing.finish();
    let created = |(name, result)| proto::CreatedMirror { name, error: convert::detail(result) };
    Ok(proto::CreateMirrorsResponse {
        topics: names.into_iter().zip(answer.items).map(created).collect(),
    })
}

async fn alter(
    call: &Call,
    request: proto::AlterMirrorsRequest,
) -> Result<proto::AlterMirrorsResponse, Error> {
    convert::some_but_at_most("changes", request.changes.len() + request.owners.len(), ITEMS_MAX)?;
    let detail = call.shared.feed.with_image(|image| in_words(image, &request));
    let controller = call.controller();
    let work = async move { Ok(Response::new(controller.alter_mirrors(request).await?)) };
    let index = audited(call, "alter-mirror", detail, work).await?;
    call.see(index).await;
    Ok(proto::AlterMirrorsResponse {})
}

async fn report(
    call: &Call,
    request: proto::ReportProgressRequest,
) -> Result<proto::ReportProgressResponse, Error> {
    if request.topics.len() > ITEMS_MAX || request.problems.len() > PROBLEMS_MAX {
        let message =
            format!("a report has at most {ITEMS_MAX} topics and {PROBLEMS_MAX} problems");
        return Err(Error::invalid_request(message).not_applied());
    }
    call.controller().report_mirrors(request).await
}

/// For the audit log, such as `force: orders, payments`.
fn in_words(image: &Image, request: &proto::AlterMirrorsRequest) -> String {
    let spoken =
        |name: &str, prefix: &str| name.trim_start_matches(prefix).to_lowercase().replace('_', " ");
    let mut topics = BTreeMap::<String, Vec<String>>::new();
    for asked in &request.changes {
        let what = match &asked.change {
            Some(Change::Step(step)) => {
                let step = proto::Step::try_from(*step).unwrap_or_default();
                spoken(step.as_str_name(), "STEP_")
            }
            Some(Change::Demote(source)) => format!("demote to cluster {}", source.cluster_id),
            Some(Change::Halt(_)) => "halt".to_owned(),
            Some(Change::SourceEnds(_)) => "record the source's ends".to_owned(),
            Some(Change::FollowedConfigs(_)) => "record the source's configs".to_owned(),
            Some(Change::KeepsHistory(true)) => "keep history".to_owned(),
            Some(Change::KeepsHistory(false)) => "give up history".to_owned(),
            None => continue,
        };
        let topic = asked.topic_id.parse().ok().and_then(|id| image.topic_by_id(id));
        topics.entry(what).or_default().extend(topic.map(|topic| topic.name.to_string()));
    }
    // There may be thousands, and the changes of ACLs have events of their own.
    let is_rule = |it: &proto::Ownership| it.kind() == proto::OwnedKind::Rule;
    if request.owners.iter().any(is_rule) {
        topics.entry("record".to_owned()).or_default().push("the source's ACLs".to_owned());
    }
    for it in request.owners.iter().filter(|it| !is_rule(it)) {
        let side =
            if it.owner() == proto::Owner::Here { "owned here" } else { "owned by the source" };
        let kind = spoken(it.kind().as_str_name(), "OWNED_KIND_");
        let words =
            [kind.as_str(), &it.group_id, &it.topic].into_iter().filter(|it| !it.is_empty());
        topics.entry(side.to_owned()).or_default().push(Vec::from_iter(words).join(" "));
    }
    let parts = topics.iter().map(|(what, names)| format!("{what}: {}", names.join(", ")));
    parts.collect::<Vec<_>>().join("; ")
}
