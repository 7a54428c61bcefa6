// Writes and reads streams with grpc-js and its default options. See ../../README.md.

import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { credentials, loadPackageDefinition } from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";

const [address, verb, topic, count, ...rest] = process.argv.slice(2);
const files = ["thalweg/producer/v1/producer.proto", "thalweg/consumer/v1/consumer.proto"];
const definition = loadSync(files, { includeDirs: [process.env.PROTO ?? "proto"], longs: Number, defaults: true });
/** @type {any} The loader makes the services at run time. */
const { thalweg } = loadPackageDefinition(definition);
const client = new (verb === "write" ? thalweg.producer.v1.Producer : thalweg.consumer.v1.Consumer)(address, credentials.createInsecure());

// Output to a pipe blocks Node, which would then not serve its connection. So the lines wait until the end.
/** @type {string[]} */
const lines = [];
let left = Number(count);

async function write() {
  const stream = client.produceStream();
  const send = async () => {
    for (let number = 0; number < Number(count); number++) {
      const value = Buffer.from(String(number).padStart(20, "0"));
      if (!stream.write({ topic, records: { records: [{ value }] } })) await once(stream, "drain");
    }
    stream.end();
  };
  const receive = async () => {
    for await (const response of stream) {
      if (response.error) throw new Error(JSON.stringify(response.error));
      lines.push(`${response.requestIndex} ${response.produced.partitions[0].baseOffset}\n`);
    }
  };
  await Promise.all([send(), receive()]);
}

/**
 * Prints the records of one message, and then pauses.
 * @param {{error: unknown, records: {offset: number, value: Buffer}[]}} partition
 * @param {string[]} pauses
 */
async function take({ error, records }, pauses) {
  if (error) throw new Error(JSON.stringify(error));
  for (const { offset, value } of records) lines.push(`${offset} ${value.subarray(0, 20)} ${value.length}\n`);
  left -= records.length;
  await sleep(Number(pauses.length > 1 ? pauses.shift() : pauses[0]));
}

async function fetch() {
  const stream = client.fetchStream();
  stream.write({ start: { partitions: [{ topic }] } });
  for await (const response of stream) {
    for (const partition of response.partitions) await take(partition, rest);
    if (left <= 0) return;
  }
}

async function subscribe() {
  const [groupId, ...pauses] = rest;
  const stream = client.subscribe();
  stream.write({ start: { groupId, topics: [topic], offsetReset: "OFFSET_RESET_EARLIEST" } });
  for await (const response of stream) {
    for (const partition of response.records?.partitions ?? []) {
      await take(partition, pauses);
      stream.write({ ack: { partitions: [{ topic, offset: partition.nextOffset }] } });
      if (left <= 0) stream.end();
    }
  }
}

try {
  const run = { write, fetch, subscribe }[verb];
  if (!run) throw new Error(`there is no verb ${verb}`);
  await run();
} catch (error) {
  console.error(`error ${error}`);
  process.exitCode = 1;
}
process.stdout.write(lines.join(""), () => process.exit());
