// Run these tests with: thalweg dev --apply topics.toml -- npm test
import assert from "node:assert/strict";
import { test } from "node:test";
import { Kafka, logLevel, Partitioners } from "kafkajs";

const { THALWEG_KAFKA, THALWEG_HTTP } = process.env;
assert.ok(THALWEG_KAFKA, "THALWEG_KAFKA is not set: run the tests under thalweg dev");

/** The client id is the test's name, so that a fault strikes only that test. */
function kafkaFor(t) {
  return new Kafka({ brokers: [THALWEG_KAFKA], clientId: t.name, logLevel: logLevel.WARN });
}

async function placeOrder(t, value) {
  const producer = kafkaFor(t).producer({ createPartitioner: Partitioners.DefaultPartitioner });
  t.after(() => producer.disconnect());
  await producer.connect();
  await producer.send({ topic: "orders", messages: [{ value }] });
}

test("an order arrives", { timeout: 30_000 }, async (t) => {
  await placeOrder(t, "tea");

  const consumer = kafkaFor(t).consumer({ groupId: t.name, maxWaitTimeInMs: 100 });
  t.after(() => consumer.disconnect());
  await consumer.connect();
  await consumer.subscribe({ topic: "orders", fromBeginning: true });
  const first = await new Promise((resolve, reject) => {
    consumer.run({ eachMessage: async ({ message }) => resolve(message) }).catch(reject);
  });

  assert.equal(first.value.toString(), "tea");
});

test("an order survives a change of leader", { timeout: 30_000 }, async (t) => {
  const fault = {
    call: "Produce",
    fault: "error",
    error: "NOT_LEADER_OR_FOLLOWER",
    count: 2,
    client_id: t.name,
  };
  const ordered = await fetch(`${THALWEG_HTTP}/dev/faults`, {
    method: "POST",
    body: JSON.stringify(fault),
  });
  assert.ok(ordered.ok, await ordered.text());

  await placeOrder(t, "coffee");

  const listed = await fetch(`${THALWEG_HTTP}/dev/faults?client_id=${encodeURIComponent(t.name)}`);
  const { faults } = await listed.json();
  assert.equal(faults[0].struck, 2);
});
