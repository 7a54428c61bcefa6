// Copies every record exactly once, in upper case: exactly-once.js ADDRESS GROUP SOURCE SINK
import { PassThrough } from "node:stream";
import { setTimeout } from "node:timers/promises";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { IsolationLevel } from "./thalweg/common/v1/common_pb.js";
import { Consumer, type GroupMembership, OffsetReset, type SubscribeRequestSchema } from "./thalweg/consumer/v1/consumer_pb.js";
import { Producer, TransactionResult } from "./thalweg/producer/v1/producer_pb.js";

const [address, groupId, source, sink] = process.argv.slice(2);
const transport = createGrpcTransport({ baseUrl: `http://${address}` });
const [consumer, producer] = [createClient(Consumer, transport), createClient(Producer, transport)];
const isolationLevel = IsolationLevel.READ_COMMITTED;
const start = { groupId, topics: [source], offsetReset: OffsetReset.EARLIEST, isolationLevel, transactionalCommits: true };
const upper = (value?: Uint8Array) => Buffer.from(new TextDecoder().decode(value).toUpperCase());

// After a failure, InitProducer ends the open transaction, and Subscribe resumes at the committed offsets.
for (;;) {
  const requests = new PassThrough({ objectMode: true }).on("error", () => {});
  const send = (message: MessageInitShape<typeof SubscribeRequestSchema>["message"]) => requests.write({ message });
  const subscription = new AbortController();
  try {
    let { producerToken } = await producer.initProducer({ transactionalId: groupId, topics: [sink] });
    let member: GroupMembership | undefined;
    send({ case: "start", value: start });
    for await (const { message } of consumer.subscribe(requests, { signal: subscription.signal })) {
      if (message.case === "joined") member = message.value;
      if (message.case !== "records") continue;
      const parts = message.value.partitions;
      const records = parts.flatMap((part) => part.records).map(({ key, value }) => ({ key, value: upper(value) }));
      const offsets = parts.map(({ topic, partition, nextOffset }) => ({ topic, partition, offset: nextOffset }));
      await producer.produce({ topic: sink, payload: { case: "records", value: { records } }, producerToken, requestNumber: 1n });
      await producer.addOffsets({ producerToken, groupId, member, offsets });
      ({ producerToken } = await producer.endTransaction({ producerToken, result: TransactionResult.COMMIT }));
      send({ case: "ack", value: { partitions: offsets } });
    }
  } catch (error) {
    if (ConnectError.from(error).metadata.get("thalweg-error") === "PRODUCER_FENCED") throw error;
    console.error("starting over:", ConnectError.from(error).message);
  }
  subscription.abort();
  await setTimeout(1000);
}
