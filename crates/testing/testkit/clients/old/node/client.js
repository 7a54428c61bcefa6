// KafkaJS on the command line, with the consume verb of ../../README.md.
const { randomUUID } = require("node:crypto");
const { CompressionCodecs, CompressionTypes, Kafka, logLevel } = require("kafkajs");

const PATIENCE_MS = 60000;

const codec = (library) => () => ({ decompress: async (bytes) => Buffer.from(library.decompress(bytes)) });
CompressionCodecs[CompressionTypes.Snappy] = require("kafkajs-snappy");
CompressionCodecs[CompressionTypes.LZ4] = codec(require("lz4js"));
CompressionCodecs[CompressionTypes.ZSTD] = codec(require("fzstd"));

const toHex = (bytes) => (bytes === null ? "-" : bytes.toString("hex"));

async function consume(bootstrap, topic, wanted, offset, count, fetchBytes = 1 << 20) {
  const kafka = new Kafka({ brokers: bootstrap.split(","), logLevel: logLevel.NOTHING });
  // KafkaJS reads only as a member of a group.
  const consumer = kafka.consumer({ groupId: randomUUID(), maxBytesPerPartition: Number(fetchBytes), maxWaitTimeInMs: 100 });
  consumer.on(consumer.events.CRASH, (event) => fail(event.payload.error));
  consumer.on(consumer.events.GROUP_JOIN, () => consumer.seek({ topic, partition: Number(wanted), offset }));
  await consumer.connect();
  await consumer.subscribe({ topic });
  let left = Number(count);
  await consumer.run({
    autoCommit: false,
    eachMessage: async ({ partition, message }) => {
      if (partition !== Number(wanted) || left === 0) return;
      const headers = Object.entries(message.headers).map(([name, value]) => `${name}:${toHex(value)}`);
      console.log([message.offset, message.timestamp, toHex(message.key), toHex(message.value), headers.join(",")].join("\t"));
      if (--left === 0) process.stdout.write("", () => process.exit(0));
    },
  });
}

function fail(error) {
  console.error("error", error);
  process.exit(1);
}

const [bootstrap, verb, ...args] = process.argv.slice(2);
if (verb !== "consume") fail(`no such verb: ${verb}`);
setTimeout(fail, PATIENCE_MS, "timed out");
consume(bootstrap, ...args).catch(fail);
