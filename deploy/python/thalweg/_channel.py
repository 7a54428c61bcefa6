"""What a gRPC channel needs in order to go on through restarts and elections."""

# It repeats a call that fails with UNAVAILABLE. The gateway takes a repeated Produce only if that has a request_id or a token.
SERVICE_CONFIG = """{"methodConfig": [{
  "name": [{"service": "thalweg.producer.v1.Producer", "method": "Produce"}, {"service": "thalweg.consumer.v1.Consumer"}],
  "waitForReady": true,
  "retryPolicy": {"maxAttempts": 5, "initialBackoff": "0.5s", "maxBackoff": "5s", "backoffMultiplier": 2, "retryableStatusCodes": ["UNAVAILABLE"]}
}]}"""

CHANNEL_OPTIONS: list[tuple[str, object]] = [
    ("grpc.service_config", SERVICE_CONFIG),
    # By default, gRPC retries no request above 256 KiB. The gateway takes up to 33 MiB.
    ("grpc.per_rpc_retry_buffer_size", 34 << 20),
    # Without pings, a stream waits for ever on a connection that has gone silent.
    ("grpc.keepalive_time_ms", 5000),
    ("grpc.keepalive_timeout_ms", 5000),
    ("grpc.http2.ping_timeout_ms", 5000),
    ("grpc.http2.max_pings_without_data", 0),
    # By default, a client may wait for two minutes before it tries a restarted gateway again.
    ("grpc.max_reconnect_backoff_ms", 1000),
    # By default, a client cannot receive a record above 4 MB.
    ("grpc.max_receive_message_length", -1),
]
