# Copy this file to .github/workflows/test.yml, and put your own tests in the last step.
# Set the repository's variable THALWEG_ARCHIVE to the URL or the path of thalweg-VERSION-x86_64-linux.tar.gz.
name: test
on: [push, pull_request]
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - name: Install Thalweg
        env:
          THALWEG_ARCHIVE: ${{ vars.THALWEG_ARCHIVE }}
        run: |
          archive="${THALWEG_ARCHIVE:?set this variable of the repository}"
          if [[ "$archive" == *://* ]]; then
            archive="$RUNNER_TEMP/thalweg.tar.gz"
            curl --fail --silent --show-error --location --output "$archive" "$THALWEG_ARCHIVE"
          fi
          mkdir "$RUNNER_TEMP/thalweg"
          tar -xzf "$archive" -C "$RUNNER_TEMP/thalweg" --strip-components=1
          echo "$RUNNER_TEMP/thalweg/bin" >>"$GITHUB_PATH"
      - name: Test
        run: |
          npm install
          thalweg dev --apply topics.toml -- npm test
