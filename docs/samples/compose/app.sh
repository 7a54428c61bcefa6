#!/bin/sh
# Writes a greeting over each protocol, reads them all, and asks the schema registry.
set -eu
cd "$(mktemp -d)"

# The password goes into files, because other users can see a program's arguments.
if [ -n "${THALWEG_USER:-}" ]; then
    http=https://thalweg:8080
    cat >curl.conf <<END
cacert = "$THALWEG_CA"
user = "$THALWEG_USER:$(cat "$THALWEG_PASSWORD_FILE")"
END
    cat >kcat.conf <<END
security.protocol=SASL_SSL
ssl.ca.location=$THALWEG_CA
sasl.mechanism=SCRAM-SHA-256
sasl.username=$THALWEG_USER
sasl.password=$(cat "$THALWEG_PASSWORD_FILE")
END
else
    http=http://thalweg:8080
    touch curl.conf kcat.conf
fi

echo 'hello by gRPC' | thalweg produce greetings --create-topic
echo 'hello by Kafka' | kcat -q -F kcat.conf -b thalweg:9092 -P -t greetings
curl -fsS -K curl.conf -o /dev/null "$http/v1/topics/greetings/records" -d 'hello by HTTP'
kcat -q -F kcat.conf -b thalweg:9092 -C -t greetings -e
curl -fsS -K curl.conf -w '\n' "$http/registry/schemas/types"
