name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  suite:
    name: ${{ matrix.target }}
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    strategy:
      fail-fast: false
      matrix:
        target: [test-full, test-latest, test-readme, race, sim, liveness, erasure, stress, stress-fallbacks, fuzz, kill, kill-sql, tier, cluster-chaos, cluster-outages, cluster-resume, cluster-sites, cluster-upgrade, memory, differential, interop-kafka, clients, test-peers, portable, docker]
    env:
      TARGET: ${{ matrix.target }}
    defaults:
      run:
        shell: bash # With pipefail, so that tee does not hide a failure.
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # cluster-upgrade builds earlier releases.
      - uses: actions/setup-go@v6
        with:
          go-version: ${{ matrix.target == 'test-latest' && 'stable' || '1.27.x' }}
          check-latest: true
      - if: contains(fromJSON('["cluster-chaos", "cluster-outages", "cluster-resume", "cluster-sites", "differential", "interop-kafka", "clients"]'), matrix.target)
        uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - if: contains(fromJSON('["cluster-chaos", "cluster-outages", "cluster-resume", "clients"]'), matrix.target)
        uses: actions/setup-python@v6
        with:
          python-version: '3.15'
      - if: contains(fromJSON('["cluster-chaos", "cluster-outages", "cluster-resume", "clients"]'), matrix.target)
        uses: actions/setup-node@v6
        with:
          node-version: 26
      - if: matrix.target == 'clients'
        run: sudo apt-get update && sudo apt-get install -y g++ gcc kcat libssl-dev make rapidjson-dev zlib1g-dev
      - if: matrix.target == 'tier'
        uses: mamba-org/setup-micromamba@v3
      # Ubuntu forbids the user namespaces that Chromium's sandbox needs.
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - name: make ${{ matrix.target }}
        timeout-minutes: 135 # Less than the job's limit, so that a run that hangs keeps its files too.
        run: |
          mkdir -p bin/kill
          make "$TARGET" SIMTIME=70m KILLDIR="$PWD/bin/kill" 2>&1 | tee "bin/$TARGET.log"
      # The log has the seeds and histories of the simulators. The suites keep their directories, calls and
      # recordings in bin, and the fuzzer adds a failing input to the testdata folder of its package.
      - name: Collect the logs and histories
        if: failure()
        run: |
          git ls-files -z --others --exclude-standard |
            tar --create --gzip --sparse --file "$RUNNER_TEMP/$TARGET.tar.gz" --exclude bin/oncelog --exclude bin/docker/cache bin --null --files-from -
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.target }}-${{ github.run_attempt }}
          path: ${{ runner.temp }}/${{ matrix.target }}.tar.gz
          retention-days: 30

  vulnerabilities:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x
          check-latest: true
      # The checker may need a newer Go, whose download setup-go forbids. It runs in a step of its own, because under
      # "go run" it would check the standard library of that newer Go.
      - run: GOTOOLCHAIN=auto go install golang.org/x/vuln/cmd/govulncheck@latest
      - run: govulncheck ./...
