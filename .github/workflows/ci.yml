# Runs the gate on every change. For a tag that passes it, makes the files of a release, tests them and uploads them.
# Every night, tries new seeds and audits the third-party crates.
name: CI

on:
  push:
    branches: ["**"]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.ref_type != 'tag' }}

jobs:
  gate:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Make room for the build
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - id: old-releases
        uses: actions/cache/restore@v6
        with:
          path: ~/thalweg-cache/releases
          key: old-releases-${{ hashFiles('scripts/dev/build-old-releases', '.github/gate.Dockerfile') }}
      # The whole checkout is kept, because cargo goes by its files' times.
      - uses: actions/cache@v6
        with:
          path: |
            ~/thalweg-cache/registry
            ~/thalweg-cache/thalweg-ci
          key: gate-${{ hashFiles('.github/gate.Dockerfile') }}-${{ hashFiles('Cargo.*', 'scripts/dev/install-test-clients', 'scripts/lib/rustc-with-lints') }}
          restore-keys: gate-${{ hashFiles('.github/gate.Dockerfile') }}-
      - name: Build the last release, for the tests of upgrades
        run: scripts/lib/in-debian scripts/dev/build-old-releases last
      # It is saved now, so that a gate that fails does not lose it.
      - if: steps.old-releases.outputs.cache-hit != 'true'
        uses: actions/cache/save@v6
        with:
          path: ~/thalweg-cache/releases
          key: ${{ steps.old-releases.outputs.cache-primary-key }}
      - name: Run the gate
        run: scripts/lib/in-debian .ci/run
      - name: Keep the logs
        if: always()
        uses: actions/upload-artifact@v7
        with:
          name: gate-logs-${{ github.run_attempt }}
          path: |
            ~/thalweg-cache/thalweg-ci/checkout/target/*.log
            ~/thalweg-cache/thalweg-ci/checkout/target/clients/*.log
            ~/thalweg-cache/thalweg-ci/checkout/target/test/logs
          retention-days: 14

  seeds:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Make room for the build
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - run: scripts/lib/in-debian make soak PARTS=simulators
      - name: Keep the logs
        if: always()
        uses: actions/upload-artifact@v7
        with:
          name: seeds-logs-${{ github.run_attempt }}
          path: |
            target/soak/**/*.log
            target/test/logs
          retention-days: 14

  audit:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/cache@v6
        with:
          path: target/tools
          key: audit-${{ hashFiles('scripts/dev/audit', '.github/gate.Dockerfile') }}
      - run: scripts/lib/in-debian make audit

  # The build runs third-party code, so it gets no token that can write. It takes no cache, so no other run can change its files.
  build:
    if: github.event_name == 'push' && github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Make room for the build
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - name: Make the release and test its files
        run: scripts/lib/in-debian env THALWEG_TAG="$GITHUB_REF_NAME" make test-release
      - name: Keep the logs
        if: always()
        uses: actions/upload-artifact@v7
        with:
          name: release-logs-${{ github.run_attempt }}
          path: |
            target/*.log
          retention-days: 14
      - uses: actions/upload-artifact@v7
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
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: release-files
          path: target/release-files
      - name: Upload the image and the files
        env:
          GH_TOKEN: ${{ github.token }}
          REGISTRY_AUTH_FILE: ${{ runner.temp }}/registry-auth.json
        run: |
          skopeo login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
          scripts/dev/upload-release --image "ghcr.io/$GITHUB_REPOSITORY" --github "$GITHUB_REPOSITORY"
