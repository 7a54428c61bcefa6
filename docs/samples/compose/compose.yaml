# An application with a Thalweg cluster of its own. docs/guides/compose.md shows how to run it.
name: shop

include:
  - path: ../../../deploy/compose.yaml
    env_file: thalweg.env

services:
  app:
    build: .
    environment:
      THALWEG_BOOTSTRAP: thalweg:50051
    depends_on:
      thalweg: { condition: service_healthy }
