#!/usr/bin/env bash
# make.sh FIRST LAST: makes standalone.tar.zst with the programs of 0.1.0 and 0.6.0. It needs kcat, confluent-kafka and zstd, and the ports 25900 to 25902.
#
# The archive is of a server whose upgrades were never finished, because its user has topics named __audit and __schemas. It also holds
# their groups' offsets, a backup of them, and a transaction that is open at transaction.version=1.
set -euo pipefail
first=$(realpath "$1") last=$(realpath "$2") archive=$(dirname "$(realpath "$0")")/standalone.tar.zst
work=$(mktemp -d)
trap 'jobs -p | xargs -r kill 2>/dev/null; wait; rm -rf "$work"' EXIT
cd "$work"
export THALWEG_BOOTSTRAP=127.0.0.1:25901 THALWEG__BROKER__OFFSETS_TOPIC_PARTITIONS=2 THALWEG__BROKER__LOG__RETENTION_MS=-1
export THALWEG__BROKER__JOURNAL__FILE_BYTES=4194304 THALWEG__BROKER__JOURNAL__SPACE_BYTES_MAX=16777216
kcat=(kcat -q -b 127.0.0.1:25900)

start() {
    "$1" standalone --data-dir data --kafka-address 127.0.0.1:25900 --grpc-address 127.0.0.1:25901 --http-address 127.0.0.1:25902 &
    server=$!
    until "$last" topic list >/dev/null 2>&1; do kill -0 "$server"; sleep 0.2; done
}

start "$first"
for topic in __audit __schemas orders; do
    "$first" topic create "$topic" --config retention.ms=-1
    printf '%s\n' one two three | "${kcat[@]}" -P -t "$topic"
    "${kcat[@]}" -G readers -X auto.offset.reset=earliest -c 2 "$topic"
done
kill "$server" && wait "$server"

THALWEG__BUCKET__URL=./bucket THALWEG__BROKER__DISK_RESERVE_BYTES=0 THALWEG__BROKER__TRANSACTIONS_TOPIC_PARTITIONS=2 start "$last"
"$last" cluster features archive.version=1 thalweg.version=2 transaction.version=1
for topic in __audit __schemas; do "$last" config set topic "$topic" remote.storage.enable=true; done
"$last" backup now
python3 - <<'PYTHON'
import os

from confluent_kafka import Producer

producer = Producer({"bootstrap.servers": "127.0.0.1:25900", "transactional.id": "open", "transaction.timeout.ms": 10000})
producer.init_transactions(30)
producer.begin_transaction()
producer.produce("orders", "open")
os._exit(producer.flush(30))
PYTHON
"$last" txn list --state ongoing | grep open
kill "$server" && wait "$server"
tar --zstd --sparse --exclude=ballast -cf "$archive" ./data ./bucket
