name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          # go.mod names the first release of this series, which lacks the security fixes.
          go-version: 1.27.x
          check-latest: true
      - uses: mamba-org/setup-micromamba@v3
      - name: Build the archives, and attach them to a draft of the release
        # setup-go sets GOTOOLCHAIN=local, which forbids the search for the newest patch release.
        run: GOTOOLCHAIN=auto make release PUBLISH=1
        shell: bash -el {0}
        env:
          GITHUB_TOKEN: ${{ secrets.GITHUB_TOKEN }}
