# Makes `docker compose` in this folder mean the cluster of deploy/compose.yaml. docs/guides/compose.md lists the choices that .env can hold.
name: ${THALWEG_PROJECT:-thalweg}
include:
  - deploy/compose.yaml
