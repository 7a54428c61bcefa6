// Copies every record exactly once, with its value in upper case.
//
// Usage: exactly-once.js ADDRESS GROUP SOURCE SINK
//
// Any number of copies can run. The gateway commits the writes together with the group's offsets.
import { PassThrough } from "node:stream";
import { setTimeout } from "node:timers/promises";
import { createClient } from "@connectrpc/connect";
import { open, readArguments, repeat } from "./connection.js";
import { Consumer, type Record } from "./thalweg/consumer/v1/consumer_pb.js";

const [address, groupId, source, sink] = readArguments("ADDRESS", "GROUP", "SOURCE", "SINK");
const consumer = createClient(Consumer, open(address));
const start = { groupId, topics: [source], concurrency: 16, resumeMemberId: "" };
const workMs = 1000 * Number(process.env.WORK_SECONDS ?? 0);

async function transform({ key, value, headers }: Record) {
  // Your work goes here. It may take five minutes, but must not block the event loop.
  if (workMs) await setTimeout(workMs);
  // A null is not an empty value: it deletes its key from a compacted topic.
  const upper = value && Buffer.from(new TextDecoder().decode(value).toUpperCase());
  return { key, value: upper, headers };
}

await repeat(async (signal) => {
  const requests = new PassThrough({ objectMode: true }).on("error", () => {});
  const copy = async (record: Record) => {
    const records = [{ partition: record.partition, offset: record.offset }];
    const writes = [{ topic: sink, records: [await transform(record)] }];
    requests.write({ message: { case: "finish", value: { records, writes } } });
  };
  requests.write({ message: { case: "start", value: start } });
  for await (const { message } of consumer.subscribe(requests, { signal })) {
    if (message.case === "joined") start.resumeMemberId = message.value.memberId;
    if (message.case !== "records") continue;
    // All can run at once: the gateway keeps a key's next record back until this one is finished.
    for (const part of message.value.partitions) part.records.forEach(copy);
  }
});
