"""Makes every call of confluent-kafka's AdminClient and checks its effect. The arguments are described in ../../README.md."""

import sys
import time
import traceback
import uuid
import warnings
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from dataclasses import dataclass
from typing import Any

from confluent_kafka import (
    Consumer,
    ConsumerGroupState,
    ConsumerGroupTopicPartitions,
    ConsumerGroupType,
    ElectionType,
    KafkaError,
    KafkaException,
    Producer,
    TopicCollection,
    TopicPartition,
)
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ConfigSource,
    NewPartitions,
    NewTopic,
    OffsetSpec,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialDeletion,
    UserScramCredentialUpsertion,
)

# Seconds after which a change that does not show is an error.
PATIENCE = 20
BROKER_COUNT = 3

called: set[str] = set()


class Admin:
    """An AdminClient that notes which of its methods are used."""

    def __init__(self, config: dict[str, Any]) -> None:
        self.client = AdminClient(config)

    def __getattr__(self, method: str) -> Any:
        called.add(method)
        return getattr(self.client, method)


@dataclass
class Scene:
    """The cluster, and a new name for the topic, group or user of one scenario."""

    bootstrap: str
    login: str
    broker: str
    moved_topic: str
    admin: Admin
    name: str

    def create_topic(self, config: dict[str, str] | None = None) -> None:
        """Creates the topic with two partitions, and waits until their leaders serve them."""
        only(self.admin.create_topics([NewTopic(self.name, 2, BROKER_COUNT, config=config or {})]))
        becomes(lambda: [self.offset(OffsetSpec.latest(), partition) for partition in (0, 1)], [0, 0])

    def describe_topic(self) -> Any:
        return only(self.admin.describe_topics(TopicCollection([self.name])))

    def offset(self, spec: Any, partition: int = 0) -> Any:
        return only(self.admin.list_offsets({TopicPartition(self.name, partition): spec})).offset


def only(futures: Mapping[Any, Future[Any]]) -> Any:
    [future] = futures.values()
    return future.result(PATIENCE)


def outcome(call: Callable[[], object]) -> object:
    """The call's result, or the code of its Kafka error."""
    try:
        return call()
    except KafkaException as error:
        return error.args[0].code()


def equal(found: object, expected: object) -> None:
    assert found == expected, f"expected {expected!r}, found {found!r}"


def refused(futures: Mapping[Any, Future[Any]], code: int) -> None:
    equal(outcome(lambda: only(futures)), code)


def becomes(read: Callable[[], object], expected: object) -> None:
    """Repeats a read, because nodes learn of a change one after the other. Changes are never repeated."""
    deadline = time.monotonic() + PATIENCE
    while (found := outcome(read)) != expected and time.monotonic() < deadline:
        time.sleep(0.02)
    equal(found, expected)


def cluster(scene: Scene) -> None:
    admin = scene.admin
    described, listed = admin.describe_cluster().result(), admin.list_topics(timeout=PATIENCE)
    assert described.cluster_id
    equal([admin.cluster_id(timeout=PATIENCE), listed.cluster_id], [described.cluster_id] * 2)
    nodes = {node.id: f"{node.host}:{node.port}" for node in described.nodes}
    equal({node.id: f"{node.host}:{node.port}" for node in listed.brokers.values()}, nodes)
    equal(set(nodes.values()), set(scene.bootstrap.split(",")))
    assert described.controller.id in nodes


def topics(scene: Scene) -> None:
    admin, name = scene.admin, scene.name

    def replica_counts() -> list[int]:
        return [len(partition.replicas) for partition in scene.describe_topic().partitions]

    only(admin.create_topics([NewTopic(name, 1, 1)], validate_only=True))
    refused(admin.create_topics([NewTopic(name, 1, BROKER_COUNT + 1)]), KafkaError.INVALID_REPLICATION_FACTOR)
    scene.create_topic()
    refused(admin.create_topics([NewTopic(name, 1, 1)]), KafkaError.TOPIC_ALREADY_EXISTS)
    becomes(replica_counts, [BROKER_COUNT] * 2)

    only(admin.create_partitions([NewPartitions(name, 9)], validate_only=True))
    brokers = sorted(admin.list_topics(timeout=PATIENCE).topics[name].partitions[0].replicas, reverse=True)
    only(admin.create_partitions([NewPartitions(name, 3, [brokers])]))
    becomes(replica_counts, [BROKER_COUNT] * 3)
    becomes(lambda: [each.replicas for each in admin.list_topics(timeout=PATIENCE).topics[name].partitions.values()][2:], [brokers])
    refused(admin.create_partitions([NewPartitions(name, 2)]), KafkaError.INVALID_PARTITIONS)

    only(admin.delete_topics([name]))
    becomes(replica_counts, KafkaError.UNKNOWN_TOPIC_OR_PART)
    becomes(lambda: name in admin.list_topics(timeout=PATIENCE).topics, False)
    refused(admin.delete_topics([name]), KafkaError.UNKNOWN_TOPIC_OR_PART)


def configs(scene: Scene) -> None:
    admin, name = scene.admin, scene.name

    def overrides() -> dict[str, str]:
        entries = only(admin.describe_configs([ConfigResource(ResourceType.TOPIC, name)])).values()
        return {entry.name: entry.value for entry in entries if entry.source == ConfigSource.DYNAMIC_TOPIC_CONFIG.value}

    def change(operation: AlterConfigOpType, key: str, value: str | None) -> Any:
        entry = ConfigEntry(key, value, incremental_operation=operation)
        return admin.incremental_alter_configs([ConfigResource(ResourceType.TOPIC, name, incremental_configs=[entry])])

    scene.create_topic({"retention.ms": "7200000"})
    becomes(overrides, {"retention.ms": "7200000"})
    only(admin.alter_configs([ConfigResource(ResourceType.TOPIC, name, {"cleanup.policy": "delete"})]))
    becomes(overrides, {"cleanup.policy": "delete"})
    refused(change(AlterConfigOpType.SET, "retention.ms", "soon"), KafkaError.INVALID_CONFIG)
    for operation, key, value, expected in [
        (AlterConfigOpType.APPEND, "cleanup.policy", "compact", {"cleanup.policy": "delete,compact"}),
        (AlterConfigOpType.SUBTRACT, "cleanup.policy", "delete", {"cleanup.policy": "compact"}),
        (AlterConfigOpType.SET, "retention.ms", "60000", {"cleanup.policy": "compact", "retention.ms": "60000"}),
        (AlterConfigOpType.DELETE, "cleanup.policy", None, {"retention.ms": "60000"}),
    ]:
        only(change(operation, key, value))
        becomes(overrides, expected)


def records(scene: Scene) -> None:
    scene.create_topic()
    now = int(time.time() * 1000)
    producer = Producer({"bootstrap.servers": scene.bootstrap})
    for age in (50, 40, 10, 30, 20):
        producer.produce(scene.name, b"value", partition=0, timestamp=now - age)
    equal(producer.flush(PATIENCE), 0)
    specs = [OffsetSpec.earliest(), OffsetSpec.latest(), OffsetSpec.max_timestamp(), OffsetSpec.for_timestamp(now - 45)]
    equal([scene.offset(spec) for spec in specs], [0, 5, 2, 1])
    equal(only(scene.admin.delete_records([TopicPartition(scene.name, 0, 3)])).low_watermark, 3)
    equal(scene.offset(OffsetSpec.earliest()), 3)
    refused(scene.admin.delete_records([TopicPartition(scene.name, 0, 6)]), KafkaError.OFFSET_OUT_OF_RANGE)


def elections(scene: Scene) -> None:
    # A gateway names itself as every leader, so a broker is asked.
    observer = AdminClient({"bootstrap.servers": scene.broker})

    def first_partition() -> Any:
        return observer.list_topics(timeout=PATIENCE).topics[scene.moved_topic].partitions[0]

    def elect(kind: ElectionType) -> list[int | None]:
        errors = scene.admin.elect_leaders(kind, [TopicPartition(scene.moved_topic, 0)]).result()
        return [error and error.code() for error in errors.values()]

    becomes(lambda: first_partition().leader == first_partition().replicas[0], False)
    preferred = first_partition().replicas[0]
    equal(elect(ElectionType.UNCLEAN), [KafkaError.ELECTION_NOT_NEEDED])
    equal(elect(ElectionType.PREFERRED), [None])
    becomes(lambda: first_partition().leader, preferred)
    equal(elect(ElectionType.PREFERRED), [KafkaError.ELECTION_NOT_NEEDED])


def offsets(scene: Scene) -> None:
    admin, name = scene.admin, scene.name

    def committed() -> list[tuple[int, int, str]]:
        found = only(admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(name)])).topic_partitions
        return [(each.partition, each.offset, each.metadata) for each in found]

    scene.create_topic()
    # librdkafka does not repeat the change if the coordinator is still loading the group's partition.
    becomes(committed, [])
    wanted = ConsumerGroupTopicPartitions(name, [TopicPartition(name, 1, 7, "note")])
    [altered] = only(admin.alter_consumer_group_offsets([wanted])).topic_partitions
    equal(altered.error and altered.error.name(), None)
    equal(committed(), [(1, 7, "note")])
    only(admin.delete_consumer_groups([name]))
    equal(committed(), [])
    refused(admin.delete_consumer_groups([name]), KafkaError.GROUP_ID_NOT_FOUND)


def group(scene: Scene, kind: ConsumerGroupType) -> None:
    admin, name = scene.admin, scene.name
    scene.create_topic()
    member = Consumer({"bootstrap.servers": scene.bootstrap, "group.id": name, "client.id": "reader", "group.protocol": kind.name.lower()})
    member.subscribe([name])

    def described() -> object:
        member.poll(0)
        found = only(admin.describe_consumer_groups([name]))
        members = [(each.client_id, sorted(owned.partition for owned in each.assignment.topic_partitions)) for each in found.members]
        return found.type, found.state, members

    def listed(**filters: object) -> list[ConsumerGroupType]:
        found = admin.list_consumer_groups(**filters).result()
        equal(found.errors, [])
        return [each.type for each in found.valid if each.group_id == name]

    try:
        becomes(described, (kind, ConsumerGroupState.STABLE, [("reader", [0, 1])]))
        equal(listed(states={ConsumerGroupState.STABLE}, types={kind}), [kind])
        equal(listed(states={ConsumerGroupState.EMPTY}), [])
        equal(listed(types={ConsumerGroupType.CLASSIC, ConsumerGroupType.CONSUMER} - {kind}), [])
        if kind == ConsumerGroupType.CLASSIC:
            found = admin.list_groups(name, timeout=PATIENCE)
            equal([(each.state, each.protocol, len(each.members)) for each in found], [("Stable", "range", 1)])
        refused(admin.delete_consumer_groups([name]), KafkaError.NON_EMPTY_GROUP)
    finally:
        member.close()
    becomes(lambda: listed(states={ConsumerGroupState.EMPTY}), [kind])
    only(admin.delete_consumer_groups([name]))
    equal(listed(), [])


def classic_group(scene: Scene) -> None:
    group(scene, ConsumerGroupType.CLASSIC)


def consumer_group(scene: Scene) -> None:
    group(scene, ConsumerGroupType.CONSUMER)


def rules(scene: Scene) -> None:
    admin, name = scene.admin, scene.name
    literal, prefixed = (
        AclBinding(ResourceType.TOPIC, topic, pattern, f"User:{name}", "*", AclOperation.READ, AclPermissionType.ALLOW)
        for topic, pattern in [(f"{name}.a", ResourcePatternType.LITERAL), (name, ResourcePatternType.PREFIXED)]
    )

    def matching(pattern: ResourcePatternType) -> AclBindingFilter:
        anyone: Any = None
        return AclBindingFilter(ResourceType.ANY, f"{name}.a", pattern, anyone, anyone, AclOperation.ANY, AclPermissionType.ANY)

    for rule in (literal, prefixed):
        only(admin.create_acls([rule]))
    becomes(lambda: set(admin.describe_acls(matching(ResourcePatternType.MATCH)).result()), {literal, prefixed})
    equal(only(admin.delete_acls([matching(ResourcePatternType.LITERAL)])), [literal])
    becomes(lambda: admin.describe_acls(matching(ResourcePatternType.MATCH)).result(), [prefixed])


def users(scene: Scene) -> None:
    admin, name, mechanism = scene.admin, scene.name, ScramMechanism.SCRAM_SHA_512

    def credentials() -> list[tuple[ScramMechanism, int]]:
        return [(each.mechanism, each.iterations) for each in only(admin.describe_user_scram_credentials([name])).scram_credential_infos]

    def set_password(iterations: int) -> Any:
        upsertion = UserScramCredentialUpsertion(name, ScramCredentialInfo(mechanism, iterations), b"right")
        return admin.alter_user_scram_credentials([upsertion])

    refused(set_password(1), KafkaError.UNACCEPTABLE_CREDENTIAL)
    only(set_password(4096))
    becomes(credentials, [(mechanism, 4096)])
    becomes(lambda: name in admin.describe_user_scram_credentials().result(), True)

    errors: list[int] = []
    user = Admin({
        "bootstrap.servers": scene.login,
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": name,
        "sasl.password": "wrong",
        "error_cb": lambda error: errors.append(error.code()),
        "log_level": 0,
    })
    becomes(lambda: user.poll(0.05) > 0 and KafkaError._AUTHENTICATION in errors, True)
    user.set_sasl_credentials(name, "right")
    equal(user.list_topics(timeout=PATIENCE).cluster_id, admin.cluster_id(timeout=PATIENCE))

    only(admin.alter_user_scram_credentials([UserScramCredentialDeletion(name, mechanism)]))
    becomes(credentials, KafkaError.RESOURCE_NOT_FOUND)


# `offsets` comes first, so that its commit is the first group request of a new cluster. librdkafka does not retry it.
SCENARIOS = [offsets, cluster, topics, configs, records, elections, classic_group, consumer_group, rules, users]


def main(bootstrap: str, login: str, broker: str, moved_topic: str) -> int:
    # The deprecated calls are made on purpose.
    warnings.simplefilter("ignore", DeprecationWarning)
    admin = Admin({"bootstrap.servers": bootstrap})
    status = 0
    for scenario in SCENARIOS:
        try:
            scenario(Scene(bootstrap, login, broker, moved_topic, admin, f"{scenario.__name__}-{uuid.uuid4().hex[:8]}"))
            print("ok", scenario.__name__, flush=True)
        except (AssertionError, KafkaException, TimeoutError):
            print("failed", scenario.__name__, traceback.format_exc(), file=sys.stderr)
            status = 1
    if left_out := {method for method in dir(AdminClient) if not method.startswith("_")} - called:
        print("never called:", *sorted(left_out), file=sys.stderr)
        status = 1
    return status


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
