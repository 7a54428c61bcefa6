# Lets the copier log in to a secured cluster, as the user `mirror`, with the password in mirror.password beside mirror.toml.
#
#   THALWEG_MIRROR=/etc/thalweg-mirror/kafka make up SECURE=1
#
# Add that user yourself. docs/reference/mirror.md lists the permissions that it needs.

services:
  mirror:
    environment:
      THALWEG_BOOTSTRAP: https://edge:50051
      THALWEG_CA: /run/secrets/ca.pem
      THALWEG_USER: mirror
      THALWEG_PASSWORD_FILE: /run/mirror/mirror.password
    secrets: [ca.pem]
