# Gives the brokers of deploy/compose.yaml a bucket for tiered storage and backups: a volume that they all mount.
#
#   make up BUCKET=1
#
# While the volume exists, that command names this file in .env, where Compose finds it.
# The volume lies on the same disk as the logs, so it does not outlive that disk.

services:
  broker:
    environment:
      THALWEG__BUCKET__URL: /var/lib/thalweg-bucket
    volumes: [bucket:/var/lib/thalweg-bucket]

volumes:
  bucket:
