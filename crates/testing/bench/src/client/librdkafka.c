/* One run of librdkafka, step for step what ours.rs does, through the library's cheapest calls.
 *
 *   PROGRAM produce|consume ADDRESS TOPIC PARTITIONS RECORDS RECORD_BYTES RATE COMPRESSION
 *   PROGRAM version
 */

#include <librdkafka/rdkafka.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { SAMPLE_EVERY = 64, VALUES = 4096, POLL_EVERY = 256, POLL_RECORDS = 500 };

struct run {
    const char *address, *topic, *compression;
    long partitions, records, record_bytes, rate;
};

static double seconds(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return now.tv_sec + now.tv_nsec / 1e9;
}

static void fail(const char *reason) {
    fprintf(stderr, "%s\n", reason);
    exit(1);
}

/* A sampled record points at the time of its call, which becomes its latency. */
static void delivered(rd_kafka_t *client, const rd_kafka_message_t *record, void *unused) {
    double *sample = record->_private;
    if (record->err) fail(rd_kafka_err2str(record->err));
    if (sample) *sample = seconds(CLOCK_MONOTONIC) - *sample;
}

static rd_kafka_t *open_client(rd_kafka_type_t type, const char *address, const char *const *settings) {
    char error[512];
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    if (rd_kafka_conf_set(conf, "bootstrap.servers", address, error, sizeof error)) fail(error);
    if (rd_kafka_conf_set(conf, "socket.nagle.disable", "true", error, sizeof error)) fail(error);
    for (; *settings; settings += 2)
        if (rd_kafka_conf_set(conf, settings[0], settings[1], error, sizeof error)) fail(error);
    if (type == RD_KAFKA_PRODUCER) rd_kafka_conf_set_dr_msg_cb(conf, delivered);
    rd_kafka_t *client = rd_kafka_new(type, conf, error, sizeof error);
    if (!client) fail(error);
    return client;
}

/* Half random digits, half one letter. */
static char *make_values(long bytes) {
    char *values = malloc(VALUES * bytes);
    uint32_t state = 1;
    for (long at = 0; at < VALUES * bytes; at++) {
        int is_digit = at % bytes < bytes / 2;
        if (is_digit) state = state * 1664525 + 1013904223;
        values[at] = is_digit ? '0' + (state >> 24) % 10 : 'x';
    }
    return values;
}

static void send_record(rd_kafka_t *client, rd_kafka_topic_t *topic, char *value, long bytes, uint64_t *key, double *sample) {
    while (rd_kafka_produce(topic, RD_KAFKA_PARTITION_UA, RD_KAFKA_MSG_F_COPY, value, bytes, key, key ? sizeof *key : 0, sample)) {
        if (rd_kafka_last_error() != RD_KAFKA_RESP_ERR__QUEUE_FULL) fail(rd_kafka_err2str(rd_kafka_last_error()));
        rd_kafka_poll(client, 100);
    }
}

static int ascending(const void *a, const void *b) {
    return (*(double *)a > *(double *)b) - (*(double *)a < *(double *)b);
}

static void produce(struct run run) {
    /* The defaults of our client. Only bytes limit batches and memory. */
    const char *const settings[] = {
        "enable.idempotence", "true", "acks", "all", "max.in.flight.requests.per.connection", "5",
        "linger.ms", "5", "batch.size", "65536", "batch.num.messages", "1000000",
        "queue.buffering.max.kbytes", "32768", "queue.buffering.max.messages", "10000000",
        "partitioner", "murmur2_random", "compression.type", run.compression, NULL,
    };
    rd_kafka_t *client = open_client(RD_KAFKA_PRODUCER, run.address, settings);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(client, run.topic, NULL);
    char *values = make_values(run.record_bytes);
    send_record(client, topic, values, run.record_bytes, NULL, NULL);
    rd_kafka_flush(client, -1);

    long sample_count = (run.records + SAMPLE_EVERY - 1) / SAMPLE_EVERY;
    double *samples = calloc(sample_count, sizeof *samples);
    double started = seconds(CLOCK_MONOTONIC), cpu_before = seconds(CLOCK_PROCESS_CPUTIME_ID);
    for (uint64_t number = 0; number < run.records; number++) {
        if (run.rate && number % (run.rate < 1000 ? 1 : run.rate / 1000) == 0)
            while (seconds(CLOCK_MONOTONIC) < started + (double)number / run.rate) rd_kafka_poll(client, 1);
        double *sample = number % SAMPLE_EVERY ? NULL : &samples[number / SAMPLE_EVERY];
        if (sample) *sample = seconds(CLOCK_MONOTONIC);
        char *value = values + number % VALUES * run.record_bytes;
        send_record(client, topic, value, run.record_bytes, run.partitions > 1 ? &number : NULL, sample);
        if (number % POLL_EVERY == 0) rd_kafka_poll(client, 0);
    }
    rd_kafka_flush(client, -1);
    printf("%f %f ", seconds(CLOCK_MONOTONIC) - started, seconds(CLOCK_PROCESS_CPUTIME_ID) - cpu_before);
    qsort(samples, sample_count, sizeof *samples, ascending);
    printf("%f %f\n", samples[sample_count / 2] * 1e3, samples[sample_count * 99 / 100] * 1e3);
}

static void consume(struct run run) {
    /* The queue has no limit here, because the library pauses for up to a second whenever it reaches one. */
    const char *const settings[] = {
        "check.crcs", "true", "isolation.level", "read_uncommitted",
        "queued.min.messages", "10000000", "queued.max.messages.kbytes", "2097151", NULL,
    };
    rd_kafka_t *client = open_client(RD_KAFKA_CONSUMER, run.address, settings);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(client, run.topic, NULL);
    rd_kafka_queue_t *queue = rd_kafka_queue_new(client);
    const struct rd_kafka_metadata *metadata;
    if (rd_kafka_metadata(client, 0, topic, &metadata, 10000)) fail("no metadata");

    double started = seconds(CLOCK_MONOTONIC), cpu_before = seconds(CLOCK_PROCESS_CPUTIME_ID);
    for (int partition = 0; partition < run.partitions; partition++)
        if (rd_kafka_consume_start_queue(topic, partition, 0, queue)) fail(rd_kafka_err2str(rd_kafka_last_error()));
    for (long bytes = 0; bytes < run.records * run.record_bytes;) {
        rd_kafka_message_t *records[POLL_RECORDS];
        long left = run.records - bytes / run.record_bytes;
        ssize_t count = rd_kafka_consume_batch_queue(queue, 1000, records, left < POLL_RECORDS ? left : POLL_RECORDS);
        for (ssize_t at = 0; at < count; at++) {
            if (records[at]->err) fail(rd_kafka_message_errstr(records[at]));
            bytes += records[at]->len;
            rd_kafka_message_destroy(records[at]);
        }
    }
    printf("%f %f\n", seconds(CLOCK_MONOTONIC) - started, seconds(CLOCK_PROCESS_CPUTIME_ID) - cpu_before);
}

int main(int count, char **arguments) {
    if (count == 2) return puts(rd_kafka_version_str()) < 0;
    if (count != 9) fail("expected eight arguments");
    struct run run = {
        .address = arguments[2], .topic = arguments[3], .partitions = atol(arguments[4]), .records = atol(arguments[5]),
        .record_bytes = atol(arguments[6]), .rate = atol(arguments[7]), .compression = arguments[8],
    };
    (strcmp(arguments[1], "produce") ? consume : produce)(run);
    return 0;
}
