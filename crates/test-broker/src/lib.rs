//! A Kafka broker inside the test process, with logs in memory and faults on demand.
