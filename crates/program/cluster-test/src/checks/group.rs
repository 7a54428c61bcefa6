//! A Kafka consumer joins a group, reads what gRPC has written, and commits. The commit is then looked up by gRPC.

use thalweg_client::Consumer;
use thalweg_proto::consumer::v1::CommittedOffsetsRequest;

use super::await_coordinator;
use crate::names::Part;
use crate::records::{Fetched, Protocol, Sample, read};
use crate::run::Run;
use crate::step::{BROKER, COORDINATOR, Fault, Problem};

pub(super) async fn check(run: &Run<'_>) -> Result<(), Problem> {
    let (group, place) = (run.names.of(Part::Group), run.names.place(Part::Group, 0));
    await_coordinator(run).await?;
    let sample = Sample::write(run, Protocol::Grpc, BROKER, &place).await?;

    run.remains.borrow_mut().groups.push(group.clone());
    let join = async {
        let consumer = read::configured(run.kafka.consumer(&group))?;
        let mut consumer = consumer.topics(&[&place.topic]).build().await?;
        let first = consumer.poll().await?;
        Ok::<_, Fault>((consumer, first.into_iter().map(Fetched::from).collect::<Vec<_>>()))
    };
    let (mut consumer, mut fetched) = run.steps.once(COORDINATOR, "join the group", join).await?;
    let rest = read_until(&mut consumer, &mut fetched, sample.sends.len());
    run.steps.once(BROKER, "read as a member", rest).await?;
    sample.expect(BROKER, &fetched)?;

    run.steps.once(COORDINATOR, "commit", consumer.commit(&consumer.progress())).await?;
    run.steps.once(COORDINATOR, "leave the group", consumer.close(run.steps.time_max)).await?;
    let look_up = async || committed_offset(run, &group).await;
    let committed = run.steps.retried(COORDINATOR, "look up the commit", look_up).await?;
    let expected = fetched.last().map(|record| record.offset + 1);
    if committed == expected {
        Ok(())
    } else {
        let [committed, expected] = [committed, expected].map(|offset| offset.unwrap_or(-1));
        Err(Problem::of(
            COORDINATOR,
            format!("the committed offset is {committed}, not {expected}"),
        ))
    }
}

async fn read_until(
    consumer: &mut Consumer,
    fetched: &mut Vec<Fetched>,
    count: usize,
) -> Result<(), Fault> {
    while fetched.len() < count {
        fetched.extend(consumer.poll().await?.into_iter().map(Fetched::from));
    }
    Ok(())
}

async fn committed_offset(run: &Run<'_>, group: &str) -> Result<Option<i64>, Fault> {
    let request = CommittedOffsetsRequest { group_id: group.to_owned(), ..Default::default() };
    let mut response = run.gateway.consumer().committed_offsets(request).await?.into_inner();
    let Some(committed) = response.offsets.pop() else { return Ok(None) };
    Fault::check(committed.error)?;
    Ok(committed.offset)
}
