//! The two calls of streams groups (KIP-1071).

use std::sync::Arc;

use thalweg_group_core::streams::{
    self, ASSIGNOR, Answer, Described, DescribedMember, EndpointPartitions, Heartbeat,
    InternalTopic, Pairs, Role, StatusCode, Task, TaskOffsets, Tasks, by_subtopology,
};
use thalweg_group_core::{Refusal, Request, Response};
use thalweg_kafka_codec::KafkaString;
use thalweg_kafka_codec::messages::{
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse, streams_group_describe as describe,
    streams_group_heartbeat as wire,
};
use thalweg_types::{ErrorCode, GroupId, MemberEpoch, TopicName};

use crate::administration::{groups, in_order};
use crate::{Cores, To, text};

/// First version of the heartbeat whose clients know the status of missing tags.
const MISSING_TAGS_SINCE: i16 = 1;

/// Kafka's status for a group whose topology has no stored description (KIP-1331). Thalweg stores none.
const DESCRIPTION_NOT_STORED: i8 = 1;

impl<C: Cores> To<'_, C> {
    pub(crate) async fn streams_heartbeat(
        self,
        request: StreamsGroupHeartbeatRequest,
    ) -> StreamsGroupHeartbeatResponse {
        let answer = match self.streams_request(&request) {
            Ok(heartbeat) => {
                let asked = Request::StreamsHeartbeat(Box::new(heartbeat));
                match self.ask(&request.group_id, asked).await {
                    Response::StreamsHeartbeat(answer) => answer,
                    _ => Err(refusal(ErrorCode::UnknownServerError, "")),
                }
            }
            Err(refusal) => Err(refusal),
        };
        match answer {
            Ok(answer) => heartbeat_response(request.member_id, answer, self.version),
            Err(refusal) => StreamsGroupHeartbeatResponse {
                error_code: refusal.error.code(),
                error_message: message(refusal),
                ..Default::default()
            },
        }
    }

    pub(crate) async fn describe_streams(
        self,
        request: StreamsGroupDescribeRequest,
    ) -> StreamsGroupDescribeResponse {
        let asked = groups(&request.group_ids);
        let answers = self.cores.ask_groups(asked, Request::StreamsDescribe).await;
        let described = answers.into_iter().filter_map(|answer| match answer {
            Response::StreamsDescribe(groups) => Some(groups),
            _ => None,
        });
        let described = described.flatten().map(|(id, group)| {
            let empty = || refusal(ErrorCode::InvalidGroupId, "");
            let found = match group.map_err(|other| if id.is_empty() { empty() } else { other }) {
                Ok(group) => describe::DescribedGroup {
                    authorized_operations: self
                        .operations(request.include_authorized_operations, ErrorCode::None),
                    topology_description_status: match request.include_topology_description {
                        true => DESCRIPTION_NOT_STORED,
                        false => 0,
                    },
                    ..described_group(group)
                },
                Err(refusal) => describe::DescribedGroup {
                    error_code: refusal.error.code(),
                    error_message: message(refusal),
                    ..Default::default()
                },
            };
            describe::DescribedGroup { group_id: id.shared().into(), ..found }
        });
        let groups = in_order(&request.group_ids, described, |group| &group.group_id);
        StreamsGroupDescribeResponse { groups, ..Default::default() }
    }

    fn streams_request(self, request: &StreamsGroupHeartbeatRequest) -> Result<Heartbeat, Refusal> {
        if request.group_id.is_empty() {
            return Err(refusal(ErrorCode::InvalidRequest, "the group id must not be empty"));
        }
        let topology = request.topology.as_ref().map(|it| self.topology(it)).transpose()?;
        Ok(Heartbeat {
            group: GroupId::from(text(&request.group_id)),
            member: text(&request.member_id).into(),
            member_epoch: MemberEpoch(request.member_epoch),
            instance: request.instance_id.as_ref().map(|id| text(id).into()),
            rack: request.rack_id.as_ref().map(text),
            rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|ms| *ms != -1),
            topology: topology.map(Arc::new),
            owned: owned(request)?,
            process: request.process_id.as_ref().map(text),
            endpoint: (request.user_endpoint.as_ref())
                .map(|it| streams::Endpoint { host: text(&it.host), port: it.port }),
            tags: request.client_tags.as_deref().map(pairs),
            offsets: request.task_offsets.as_deref().map(offsets),
            end_offsets: request.task_end_offsets.as_deref().map(offsets),
            endpoints_epoch: request.endpoint_information_epoch,
            shuts_down: request.shutdown_application,
        })
    }

    fn topology(self, topology: &wire::Topology) -> Result<streams::Topology, Refusal> {
        let name = |name: &KafkaString| {
            let fault = match TopicName::new(name) {
                Ok(valid) if !self.cores.is_internal_topic(&valid) => return Ok(valid),
                Ok(_) => "only the cluster itself may use".to_owned(),
                Err(error) => format!("is invalid: {error}"),
            };
            let message =
                format!("the topology names the topic {:.250}, which {fault}", name.as_str());
            Err(refusal(ErrorCode::StreamsInvalidTopology, &message))
        };
        let topic = |topic: &wire::TopicInfo| {
            Ok(InternalTopic {
                name: name(&topic.name)?,
                partitions: topic.partitions,
                replication_factor: topic.replication_factor,
                configs: pairs(&topic.topic_configs),
            })
        };
        let joined = |group: &wire::CopartitionGroup| streams::CopartitionGroup {
            sources: group.source_topics.clone(),
            source_patterns: group.source_topic_regex.clone(),
            repartition_sources: group.repartition_source_topics.clone(),
        };
        let subtopology = |part: &wire::Subtopology| {
            Ok(streams::Subtopology {
                id: text(&part.subtopology_id),
                sources: each(&part.source_topics, name)?,
                source_patterns: part.source_topic_regex.iter().map(text).collect(),
                changelogs: each(&part.state_changelog_topics, topic)?,
                repartition_sinks: each(&part.repartition_sink_topics, name)?,
                repartition_sources: each(&part.repartition_source_topics, topic)?,
                copartition_groups: part.copartition_groups.iter().map(joined).collect(),
            })
        };
        let mut subtopologies = each(&topology.subtopologies, subtopology)?;
        subtopologies.sort_by(|one, other| one.id.cmp(&other.id));
        Ok(streams::Topology { epoch: topology.epoch, subtopologies })
    }
}

// ---- Requests ----

fn each<T, U>(list: &[T], one: impl Fn(&T) -> Result<U, Refusal>) -> Result<Vec<U>, Refusal> {
    list.iter().map(one).collect()
}

/// No member is given warm-up tasks. One that reports them has their state, as with standby tasks.
fn owned(request: &StreamsGroupHeartbeatRequest) -> Result<Option<Tasks>, Refusal> {
    let lists = match (&request.active_tasks, &request.standby_tasks, &request.warmup_tasks) {
        (None, None, None) => return Ok(None),
        (Some(active), Some(standby), Some(warm)) => {
            [(Role::Active, active), (Role::Standby, standby), (Role::Standby, warm)]
        }
        _ => {
            let message = "a member must send its active, standby and warm-up tasks together";
            return Err(refusal(ErrorCode::InvalidRequest, message));
        }
    };
    let mut tasks = Tasks::new();
    for (role, lists) in lists {
        for list in lists {
            let id = text(&list.subtopology_id);
            let listed = list.partitions.iter().take(2 * streams::TASKS_MAX + 1);
            tasks.extend(listed.map(|partition| (role, Task::new(&id, *partition))));
            // It may be revoking one set of tasks while it has been given another.
            if tasks.len().max(list.partitions.len()) > 2 * streams::TASKS_MAX {
                let message = "the member reports more tasks than a group can have";
                return Err(refusal(ErrorCode::InvalidRequest, message));
            }
        }
    }
    Ok(Some(tasks))
}

fn pairs(pairs: &[wire::KeyValue]) -> Pairs {
    pairs.iter().map(|pair| (text(&pair.key), text(&pair.value))).collect()
}

fn offsets(offsets: &[wire::TaskOffset]) -> TaskOffsets {
    let task = |it: &wire::TaskOffset| Task::new(&text(&it.subtopology_id), it.partition);
    offsets.iter().take(streams::TASKS_MAX).map(|it| (task(it), it.offset)).collect()
}

fn refusal(error: ErrorCode, message: &str) -> Refusal {
    Refusal { error, message: message.to_owned() }
}

// ---- Responses ----

fn message(refusal: Refusal) -> Option<KafkaString> {
    (!refusal.message.is_empty()).then(|| refusal.message.into())
}

fn heartbeat_response(
    member_id: KafkaString,
    answer: Answer,
    version: i16,
) -> StreamsGroupHeartbeatResponse {
    let is_known = |code| code != StatusCode::MissingClientTags || version >= MISSING_TAGS_SINCE;
    let statuses = answer.statuses.into_iter().filter(|status| is_known(status.code));
    let statuses = statuses
        .map(|it| wire::Status { status_code: it.code as i8, status_detail: it.detail.into() });
    let in_role = |role| {
        let lists = by_subtopology(answer.tasks.as_ref()?, role).into_iter();
        let list = |(id, partitions): (Arc<str>, _)| wire::AssignedTasks {
            subtopology_id: id.into(),
            partitions,
        };
        Some(lists.map(list).collect())
    };
    let mut response = StreamsGroupHeartbeatResponse {
        member_id,
        member_epoch: answer.member_epoch,
        status: Some(statuses.collect()),
        active_tasks: in_role(Role::Active),
        standby_tasks: in_role(Role::Standby),
        warmup_tasks: answer.tasks.as_ref().map(|_| Vec::new()),
        endpoint_information_epoch: answer.endpoints_epoch,
        partitions_by_user_endpoint: answer.endpoints.map(|it| it.iter().map(endpoint).collect()),
        thalweg_missing_topics: answer.missing_topics.into_iter().map(missing_topic).collect(),
        ..Default::default()
    };
    if let Some(config) = answer.config {
        let clamped = |ms| i32::try_from(ms).unwrap_or(i32::MAX);
        response.heartbeat_interval_ms = clamped(config.heartbeat_interval_ms);
        response.task_offset_interval_ms = clamped(config.task_offset_interval_ms);
        response.acceptable_recovery_lag = config.acceptable_recovery_lag.cast_signed();
    }
    response
}

fn endpoint(entry: &EndpointPartitions) -> wire::EndpointToPartitions {
    let topic = |(name, partitions): &(TopicName, Vec<i32>)| wire::TopicPartitions {
        topic: name.into(),
        partitions: partitions.clone(),
    };
    let streams::Endpoint { host, port } = entry.endpoint.clone();
    wire::EndpointToPartitions {
        user_endpoint: wire::MemberEndpoint { host: host.into(), port },
        active_partitions: entry.active.iter().map(topic).collect(),
        standby_partitions: entry.standby.iter().map(topic).collect(),
    }
}

fn missing_topic(topic: InternalTopic) -> wire::MissingTopic {
    let configs = topic.configs.into_iter();
    let configs = configs
        .map(|(key, value)| wire::MissingTopicConfig { key: key.into(), value: value.into() });
    wire::MissingTopic {
        name: (&topic.name).into(),
        partitions: topic.partitions,
        replication_factor: if topic.replication_factor == 0 {
            -1
        } else {
            topic.replication_factor
        },
        configs: configs.collect(),
    }
}

fn described_group(group: Described) -> describe::DescribedGroup {
    let names = |mut names: Vec<TopicName>| {
        names.sort_unstable();
        names.iter().map(KafkaString::from).collect()
    };
    let topics = |mut topics: Vec<InternalTopic>| {
        topics.sort_by(|one, other| one.name.cmp(&other.name));
        let topics = topics.into_iter().map(|topic| describe::TopicInfo {
            name: (&topic.name).into(),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            topic_configs: described_pairs(topic.configs),
        });
        topics.collect()
    };
    let parts = group.topology.subtopologies.into_iter().map(|part| describe::Subtopology {
        subtopology_id: part.id.into(),
        source_topics: names(part.sources),
        repartition_sink_topics: names(part.repartition_sinks),
        state_changelog_topics: topics(part.changelogs),
        repartition_source_topics: topics(part.repartition_sources),
    });
    let (epoch, subtopologies) = (group.topology.epoch, Some(parts.collect()));
    describe::DescribedGroup {
        group_state: group.state.into(),
        group_epoch: group.group_epoch.0,
        assignment_epoch: group.assignment_epoch.0,
        topology: Some(describe::Topology { epoch, subtopologies }),
        members: group.members.into_iter().map(described_member).collect(),
        assignor_name: Some(ASSIGNOR.into()),
        thalweg_not_ready_reason: group.not_ready_reason.unwrap_or_default().into(),
        ..Default::default()
    }
}

fn described_member(member: DescribedMember) -> describe::Member {
    let offsets = |offsets: TaskOffsets| {
        let offsets = offsets.into_iter().map(|(task, offset)| describe::TaskOffset {
            subtopology_id: task.subtopology.into(),
            partition: task.partition,
            offset,
        });
        offsets.collect()
    };
    let assignment = |tasks: &Tasks| {
        let list = |(id, partitions): (Arc<str>, _)| describe::TaskIds {
            subtopology_id: id.into(),
            partitions,
        };
        let in_role = |role| by_subtopology(tasks, role).into_iter().map(list).collect();
        describe::Assignment {
            active_tasks: in_role(Role::Active),
            standby_tasks: in_role(Role::Standby),
            warmup_tasks: Vec::new(),
        }
    };
    let metadata = member.metadata;
    describe::Member {
        member_id: member.member.shared().into(),
        member_epoch: member.member_epoch.0,
        instance_id: metadata.instance.map(|id| id.shared().into()),
        rack_id: metadata.rack.map(KafkaString::from),
        client_id: metadata.client_id.into(),
        client_host: metadata.client_host.into(),
        topology_epoch: metadata.topology_epoch,
        process_id: metadata.process.into(),
        user_endpoint: (metadata.endpoint)
            .map(|it| describe::Endpoint { host: it.host.into(), port: it.port }),
        client_tags: described_pairs(metadata.tags),
        task_offsets: offsets(member.offsets),
        task_end_offsets: offsets(member.end_offsets),
        assignment: assignment(&member.tasks),
        target_assignment: assignment(&member.target),
        is_classic: false,
    }
}

fn described_pairs(pairs: Pairs) -> Vec<describe::KeyValue> {
    let pairs = pairs.into_iter();
    pairs.map(|(key, value)| describe::KeyValue { key: key.into(), value: value.into() }).collect()
}
