# An application that has a client of each kind: kcat for Kafka, the command line for gRPC, and curl for HTTP.
FROM debian:bookworm-slim
RUN apt-get update -q && apt-get install -y -q --no-install-recommends curl kcat && rm -rf /var/lib/apt/lists/*
COPY --from=thalweg:latest /usr/local/bin/thalweg /usr/local/bin/
COPY app.sh /
CMD ["sh", "/app.sh"]
