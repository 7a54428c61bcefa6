# Runs the gate on every change. For a tag that passes it, makes the files of a release and uploads them.
name: CI

on:
  push:
    branches: ["**"]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.ref }}
  cancel-in-progress: ${{ github.ref_type != 'tag' }}

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Make room for the build
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - name: Prepare Debian
        run: docker build --tag gate - <.github/gate.Dockerfile
      # A job container would use the runner's Docker daemon, whose published ports it cannot reach. This one starts its own.
      - name: Run the gate
        run: >
          docker run --rm --init --privileged --cgroupns host
          --volume "$PWD:/source" --workdir /source --volume /cache --env XDG_CACHE_HOME=/cache --volume /tmp
          gate .ci/run

  # The build runs third-party code, so it gets no token that can write.
  build:
    if: github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install Rust
        run: |
          rustup toolchain install 1.95 --profile minimal --target aarch64-unknown-linux-gnu
          rustup default 1.95
      - name: Make the release
        run: THALWEG_TAG="$GITHUB_REF_NAME" make release
      - uses: actions/upload-artifact@v4
        with:
          name: release-files
          path: target/release-files
          if-no-files-found: error
          compression-level: 0
          retention-days: 7

  upload:
    needs: [gate, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: release-files
          path: target/release-files
      - name: Upload the image and the files
        env:
          GH_TOKEN: ${{ github.token }}
          REGISTRY_AUTH_FILE: ${{ runner.temp }}/registry-auth.json
        run: |
          skopeo login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
          scripts/upload-release --image "ghcr.io/$GITHUB_REPOSITORY" --github "$GITHUB_REPOSITORY"
