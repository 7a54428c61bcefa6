//! `thalweg group delete` and `delete-offsets`.

use serde_json::json;
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::common::v1::ErrorDetail;
use thalweg_rpc::Error;

use super::{all_answered, names};
use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::output;

pub(super) async fn groups(
    server: &Server,
    group_ids: Vec<String>,
    format: OutputFormat,
) -> Result<(), Failure> {
    let deleted = server.admin().delete_groups(proto::DeleteGroupsRequest { group_ids }).await;
    let answers = server.answer(deleted)?.groups.into_iter().map(|it| (it.group_id, it.error));
    write(format, "group", answers)
}

pub(super) async fn offsets(
    server: &Server,
    request: proto::DeleteGroupOffsetsRequest,
    format: OutputFormat,
) -> Result<(), Failure> {
    let topic = request.topic.clone();
    let deleted = server.answer(server.admin().delete_group_offsets(request).await)?.partitions;
    write(
        format,
        "partition",
        deleted.into_iter().map(|it| (format!("{topic}:{}", it.partition), it.error)),
    )
}

fn write(
    format: OutputFormat,
    column: &str,
    answers: impl Iterator<Item = (String, Option<ErrorDetail>)>,
) -> Result<(), Failure> {
    let (mut facts, mut rows, mut deleted) = (Vec::new(), Vec::new(), 0);
    for (name, error) in answers {
        let is_ok = error.is_none();
        let result =
            error.map_or_else(|| "deleted".to_owned(), |it| Error::from_detail(it).to_string());
        deleted += usize::from(is_ok);
        facts.push(json!({ column: name, "ok": is_ok, "result": result }));
        rows.push(vec![names::shown(&name), result]);
    }
    output::write(format, &facts, &[column, "result"], rows)?;
    all_answered(deleted, facts.len())
}
