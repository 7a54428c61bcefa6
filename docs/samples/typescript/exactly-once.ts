// Copies every record exactly once, with its value in upper case: exactly-once.js ADDRESS GROUP SOURCE SINK
//
// One copy runs at a time: a new one ends the old one. After a failure, InitProducer aborts the open transaction, and Subscribe resumes at
// the committed offsets.
import { PassThrough } from "node:stream";
import { setTimeout } from "node:timers/promises";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { createClient } from "@connectrpc/connect";
import { open, readArguments, repeat } from "./connection.js";
import { IsolationLevel } from "./thalweg/common/v1/common_pb.js";
import { Consumer, type GroupMembership, OffsetReset, type Record, type SubscribeRequestSchema } from "./thalweg/consumer/v1/consumer_pb.js";
import { Producer, type RecordSchema, TransactionResult } from "./thalweg/producer/v1/producer_pb.js";

const [address, groupId, source, sink] = readArguments("ADDRESS", "GROUP", "SOURCE", "SINK");
const transport = open(address);
const [consumer, producer] = [createClient(Consumer, transport), createClient(Producer, transport)];
const reading = { offsetReset: OffsetReset.EARLIEST, isolationLevel: IsolationLevel.READ_COMMITTED, paced: true };
const start = { ...reading, groupId, topics: [source], transactionalCommits: true };
const workMs = 1000 * Number(process.env.WORK_SECONDS ?? 0);
let member: GroupMembership | undefined;

async function transform({ key, value, headers }: Record): Promise<MessageInitShape<typeof RecordSchema>> {
  if (workMs) await setTimeout(workMs); // Your work goes here. It may take five minutes, but must not block the event loop.
  // A null is not an empty value: it deletes its key from a compacted topic.
  return { key, value: value && Buffer.from(new TextDecoder().decode(value).toUpperCase()), headers };
}

async function copy(signal: AbortSignal): Promise<void> {
  const requests = new PassThrough({ objectMode: true }).on("error", () => {});
  const send = (message: MessageInitShape<typeof SubscribeRequestSchema>["message"]) => requests.write({ message });
  let { producerToken } = await producer.initProducer({ transactionalId: groupId, topics: [sink] });
  send({ case: "start", value: { ...start, resumeMemberId: member?.memberId } });
  for await (const { message } of consumer.subscribe(requests, { signal })) {
    if (message.case === "joined") member = message.value;
    if (message.case !== "records") continue;
    const [parts, records] = [message.value.partitions, [] as MessageInitShape<typeof RecordSchema>[]];
    for (const record of parts.flatMap((part) => part.records)) records.push(await transform(record));
    const offsets = parts.map(({ topic, partition, nextOffset }) => ({ topic, partition, offset: nextOffset }));
    await producer.produce({ topic: sink, payload: { case: "records", value: { records } }, producerToken, requestNumber: 1n });
    await producer.addOffsets({ producerToken, groupId, member, offsets });
    ({ producerToken } = await producer.endTransaction({ producerToken, result: TransactionResult.COMMIT }));
    send({ case: "ack", value: { partitions: offsets } });
  }
}

await repeat(copy, ["TRANSACTION_ABORTABLE", "UNKNOWN_MEMBER_ID", "STALE_MEMBER_EPOCH", "ILLEGAL_GENERATION"]);
