# The application of compose.yaml, with TLS and a login.
name: secure-shop

include:
  - path: [../../../deploy/compose.yaml, ../../../deploy/secure.yaml]
    env_file: thalweg.env

services:
  app:
    build: .
    environment:
      THALWEG_BOOTSTRAP: https://thalweg:50051
      THALWEG_CA: /run/secrets/ca.pem
      THALWEG_USER: app
      THALWEG_PASSWORD_FILE: /run/secrets/app.password
    secrets: [ca.pem, app.password]
    depends_on:
      thalweg: { condition: service_healthy }

secrets:
  app.password: { file: secrets/app.password }
