# The slower suites, the linters and the release. The Makefile includes this file.

# How many histories make liveness runs. SEED is the seed of the first; empty: the time.
HISTORIES ?= 20000
# make erasure plays one in so many combinations.
ONEIN ?= 1
# How long make stress runs in memory, and again on disk.
STRESSTIME ?= 1m
# How long make stress-fallbacks runs without each feature.
FALLBACKTIME ?= 10s
# How many processes make kill kills, and the directory for their data, on the file
# system to test; empty: a temporary directory.
KILLS ?= 300
KILLDIR ?=
# How many faults each test of make kill-sql plays.
SQLKILLS ?= 60
# How often each test of kills in make tier kills a broker.
TIERKILLS ?= 10
# How long make power-loss starts new runs. Its images are in KILLDIR.
POWERTIME ?= 1m
# make kernels: the series of Debian's kernels to boot.
KERNELS ?= 6.1 6.12
# make memory: the limit of each broker in MiB, and how long the producers write. Its data is in DIR.
MEMORY ?= 256
MEMORYTIME ?= 10s
# The releases of Apache Kafka for make interop-kafka: the oldest and the newest that
# the documents promise to support.
KAFKA_VERSION ?= 4.1.2 4.4.0
# make clients: its suites, by the names of scripts/clients/suites.txt.
SUITE ?=
# make clients: 3 or 5: against a cluster.
NODES ?= 1
# make cluster-chaos: how long the faults last, for each of its two kinds of nodes.
CHAOSTIME ?= 2m
# make cluster-chaos, cluster-outages and cluster-resume: a regular expression for the names of the faults; empty: all.
FAULTS ?=
# make cluster-sites: how often the main site is lost.
LOSSES ?= 20
# make cluster-resume: how long the faults are repeated; 0: each is played once.
RESUMETIME ?= 0
# The seed from which the simulators and the other suites draw their random histories; empty: a random one.
SEED ?=
# make differential: how long it plays sequences (0: only that of SEED), how many of them restart
# the brokers, and the first of its seven ports (0: free ones).
DIFFTIME ?= 3m
DIFFRESTARTS ?= 2
DIFFPORT ?= 0
# make release: not empty: the commit has a tag, and the archives go to a draft of its release.
PUBLISH ?=
# make release-check: its suites, by the names of scripts/release-suites.txt; empty: all.
SUITES ?=
# make portable: the tests of the command that it runs.
PORTABLE_TESTS = TestServe_Kill|TestTxn_DirectoryInUse|TestScripts/(backup|compact|consume$$|group$$|recover|topics|txn_end)
# Code that is only checked and never runs compiles faster without optimization and debug information.
UNOPTIMIZED = -gcflags='all=-N -l -dwarf=false'
# The same for this module alone, so that the tests use the same build of the dependencies.
OURS_UNOPTIMIZED = -gcflags='github.com/oncelog/oncelog/...=-N -l -dwarf=false'
# The module with the SQL drivers, and its build tags. It links the system's SQLite.
DATABASES = internal/test/databases
DATABASE_TAGS = $(TAGS) libsqlite3
# The flag that builds with the seeded bugs, and the packages in which make test-bugs looks for them.
BUGS = -overlay '$(CURDIR)/bin/bugs/overlay.json'
BUG_TESTS = ./internal/cluster/raftlog ./internal/partition/wal/buffer ./internal/cluster/replica ./broker/internal/membership \
	./cmd/oncelog/internal/measure \
	$(addprefix ./internal/test/,sim txnsim queuesim producersim pipelinesim schedulesim tiersim clustersim liveness stress kill costs)
STATICCHECK ?= honnef.co/go/tools/cmd/staticcheck@v0.8.2

##@ More tests
.PHONY: test-full test-latest test-bugs test-bugs-short test-readme test-peers test-sql test-arm64 portable cover

test-full: ## all tests with all their cases, those of bench/peers, and the short tests of seeded bugs: PKG=packages
	@GO="$(GO)" ./scripts/test.sh full "$(TAGS)" $(PKG)

test-latest: ## make test with the newest versions of all dependencies, in a copy of the checkout: PKG=packages
	copy=$$(mktemp -d) && trap 'rm -rf "$$copy"' EXIT && \
		tar -c --anchored --exclude ./.git --exclude ./.cache --exclude ./bin . | tar -x -C "$$copy" && \
		$(GO) get -C "$$copy" -u -t $(PKG) && $(MAKE) -C "$$copy" test

test-bugs: bugs ## check that the tests find the seeded bugs, except those that need root or other servers: PKG=packages
	$(GO) test -vet=off -tags '$(TAGS) plant allcases' $(BUGS) -timeout 0 -run Planted $(or $(filter-out ./...,$(PKG)),$(BUG_TESTS))

test-bugs-short: bugs ## check that the tests find the seeded bugs of the invariants and of fencing, which takes seconds
	$(GO) test -vet=off -tags '$(TAGS) plant allcases' $(BUGS) -run 'Planted_(Invariants|MissingLock|Transactions)' ./internal/test/sim ./internal/test/producersim

test-readme: ## run the README's commands unshortened, in a fresh clone of the last commit
	$(GO) test -count=1 -timeout 0 -v ./internal/test/readme -readme.full

test-peers: ## check bench/peers and bench/raftstore with all the logs that they measure: builds for minutes
	cd bench/peers && $(GO) mod tidy -diff
	cd bench/peers && GOOS=linux GOARCH=amd64 $(GO) vet ./...
	cd bench/peers && GOOS=linux GOARCH=arm64 $(GO) vet ./...
	cd bench/peers && $(GO) test ./...
	cd bench/raftstore && $(GO) mod tidy -diff
	cd bench/raftstore && $(GO) vet ./...
	cd bench/raftstore && $(GO) test -tags $(TAGS) ./...

test-sql: ## test package sqltx against PostgreSQL and SQLite, which are installed if necessary
	@scripts/install-databases.sh
	$(GO) test -C $(DATABASES) -vet=off -tags '$(DATABASE_TAGS)' -parallel 8 ./...

test-arm64: ## the quick tests of the engine and the crash model for arm64, in emulation
	@GO="$(GO)" ./scripts/arm64.sh "$(TAGS)"

portable: ## compile for macOS, Windows and arm64, and test the portable file layer on this machine
	GOOS=linux GOARCH=arm64 $(GO) vet $(UNOPTIMIZED) $(PKG)
	GOOS=darwin GOARCH=arm64 $(GO) build $(UNOPTIMIZED) -ldflags=-w . ./broker/brokertest ./cluster ./cmd/oncelog
	GOOS=windows GOARCH=amd64 $(GO) build $(UNOPTIMIZED) -ldflags=-w . ./broker/brokertest ./cluster ./cmd/oncelog
	$(GO) test -vet=off -tags '$(TAGS) portable' -run '$(PORTABLE_TESTS)' ./cmd/oncelog

cover: ## coverage by function, and bin/cover.html
	@mkdir -p bin
	$(GO) test -tags $(TAGS) -coverpkg=./... -coverprofile=bin/cover.out $(PKG)
	$(GO) tool cover -html=bin/cover.out -o bin/cover.html
	$(GO) tool cover -func=bin/cover.out | tail -n 1

##@ Faults and load
.PHONY: liveness erasure stress stress-fallbacks kill kill-sql power-loss kernels systemd docker tier memory

liveness: bugs ## check that every wait ends, with real goroutines and shortages, in HISTORIES (20000) histories
	$(GO) test -count=1 -tags '$(TAGS) plant' $(BUGS) -timeout 0 -v -run Planted ./internal/test/liveness
	$(GO) test -count=1 -tags $(TAGS) -timeout 0 -v ./internal/test/liveness -liveness.histories=$(HISTORIES) -liveness.from=$(or $(SEED),$$(date +%s))

erasure: ## remove a value in each way, on a store and a cluster, and search all files for it after the promised time: ONEIN=1
	$(GO) test -vet=off -count=1 -tags $(TAGS) -timeout 0 ./internal/test/erasure -erasure.sample=$(ONEIN)

stress: bugs ## all operations concurrently under the race detector, for STRESSTIME (1m) in memory and on disk
	$(GO) test -count=1 -tags '$(TAGS) plant' $(BUGS) -run Planted ./internal/test/stress
	$(GO) test -count=1 -race -tags $(TAGS) -timeout 0 -v -run '^TestStress$$' ./internal/test/stress -stress.duration=$(STRESSTIME) -share.bytes=$(SHARE) -overlap=$(OVERLAP) -many.cores=$(MANYCORES)

stress-fallbacks: ## the stress test on the disk of TMPDIR, without each optional system call or file system feature for FALLBACKTIME (10s)
	$(GO) test -count=1 -tags $(TAGS) -timeout 0 -v -run '^TestFallbacks$$' ./internal/test/stress -stress.fallbacks=$(FALLBACKTIME) -share.bytes=$(or $(filter-out 0,$(SHARE)),1) -overlap=$(OVERLAP)

kill: bugs ## kill -9 a process that appends to a real disk KILLS (300) times, and as often one that writes a single log, or runs a pipeline, a worker pool or a ledger
	$(GO) test -count=1 -tags '$(TAGS) plant' $(BUGS) -timeout 20m -run Planted ./internal/test/kill
	$(GO) test -count=1 -tags $(TAGS) -timeout 0 -v -run '^(TestKill|TestOwnLog|TestPipeline|TestRunPipeline|TestPool|TestLedger|TestFailedJournal)$$' ./internal/test/kill -kill.rounds=$(KILLS) -kill.dir=$(KILLDIR) -share.bytes=$(SHARE) -overlap=$(OVERLAP) -many.cores=$(MANYCORES)

kill-sql: bugs ## kill and pause processes that write to a database and a store SQLKILLS (60) times, and compare the two
	@scripts/install-databases.sh
	$(GO) test -C $(DATABASES) -count=1 -tags '$(DATABASE_TAGS) plant' $(BUGS) -timeout 0 -v -run Planted .
	$(GO) test -C $(DATABASES) -count=1 -tags '$(DATABASE_TAGS)' -timeout 0 -v -run '^TestKill' . -kills=$(SQLKILLS)

power-loss: bugs ## cut the power of ext4 and XFS images under appends and transactions for POWERTIME (1m); needs Linux and root
	@[ "$$(uname -s) $$(id -u)" = "Linux 0" ] || { echo "make power-loss mounts images, so it needs Linux and root" >&2; exit 1; }
	$(GO) test -count=1 -tags '$(TAGS) plant' $(BUGS) -timeout 0 -v -run '^TestPowerLoss' ./internal/test/kill -kill.power=$(POWERTIME) -kill.dir=$(KILLDIR) -share.bytes=$(SHARE) -overlap=$(OVERLAP) -many.cores=$(MANYCORES)

kernels: ## failed syncs, full disks and power losses on ext4 and XFS, with Debian's kernels in QEMU: KERNELS="6.1 6.12"
	@GO="$(GO)" ./scripts/kernels.sh "$(TAGS)" $(KERNELS)

systemd: ## stop, restart, kill and upgrade the broker under a real systemd in QEMU, and boot it with a late disk and a late address
	@GO="$(GO)" ./scripts/systemd.sh "$(TAGS)" $(firstword $(KERNELS))

docker: ## test the image, the guide's commands for a volume and both Compose files, with a Docker engine of its own
	@GO="$(GO)" ./scripts/docker.sh test

tier: ## tiered storage and restores under kills and faults, against SeaweedFS, which is installed if necessary: TIERKILLS=10
	$(GO) build -tags $(TAGS) -o bin/tier/ ./cmd/oncelog
	weed=$$(scripts/tools.sh --path weed) && export WEED="$$weed" && \
		$(GO) test -count=1 -tags $(TAGS) ./log/bucket/s3bucket && \
		$(GO) test -count=1 -tags $(TAGS) -timeout 30m -parallel 8 -v ./internal/test/tiered \
			-tiered.oncelog=$(CURDIR)/bin/tier/oncelog -tiered.dir=$(CURDIR)/bin/tier -tiered.kills=$(TIERKILLS)

memory: ## bulk clients, and floods of producers, offsets, connections and more, against brokers that may use MEMORY (256) MiB, in a control group if possible: DIR=dir
	$(GO) build -o bin/memory/ ./cmd/oncelog
	$(GO) test -count=1 -timeout 0 -v ./internal/test/memoryfit -memoryfit.oncelog=$(CURDIR)/bin/memory/oncelog \
		-memoryfit.dir='$(abspath $(DIR))' -memoryfit.limit=$(MEMORY) -memoryfit.duration=$(MEMORYTIME)

##@ Kafka and clients
.PHONY: clients chaos differential interop-kafka

clients: ## run the test suites of Kafka's clients against oncelog serve: SUITE="kgo librdkafka"; empty: all; NODES=3: a cluster
	@GO="$(GO)" NODES=$(NODES) ./scripts/clients/run.sh $(SUITE)

chaos: ## three client libraries copy records in a chain while the broker is killed RESTARTS (40) times, and each produces at full speed through STOPS (24) graceful restarts
	@GO="$(GO)" ./scripts/clients/run.sh chaos graceful

differential: ## send random requests to oncelog serve and to a real Apache Kafka, and compare the answers and the cleaners: SEED=n DIFFTIME=3m
	cd internal/test/differential && KAFKA_VERSION=$(firstword $(KAFKA_VERSION)) $(GO) test -count=1 -tags differential -timeout 0 -v \
		-run '^(TestKafka|TestPlanted|TestCleaners)$$' -differential.seed=$(or $(SEED),0) -differential.duration=$(DIFFTIME) \
		-differential.restarts=$(DIFFRESTARTS) -differential.port=$(DIFFPORT)
	cd internal/test/differential && KAFKA_VERSION=$(lastword $(KAFKA_VERSION)) $(GO) test -count=1 -tags differential -timeout 0 -v \
		-run '^TestKafka$$' -differential.shares -differential.seed=$(or $(SEED),0) -differential.duration=$(DIFFTIME) -differential.port=$(DIFFPORT)

interop-kafka: ## exchange data directories with a real Apache Kafka, in both directions: KAFKA_VERSION="4.1.2 4.4.0"
	@for v in $(KAFKA_VERSION); do echo "Apache Kafka $$v"; KAFKA_VERSION=$$v ./internal/test/interop/run.sh || exit 1; done

##@ Clusters
.PHONY: cluster cluster-chaos cluster-outages cluster-resume cluster-sites cluster-upgrade bench-standby

cluster: ## three nodes on this machine: their status, kill -9 of the leader under a pipeline, each record exactly once
	@$(GO) build -o bin/oncelog ./cmd/oncelog
	@$(GO) run ./internal/test/clusterdemo -oncelog bin/oncelog

cluster-chaos: ## three nodes under faults of processes, links, disks, clocks and credentials, with three client libraries: SEED=n CHAOSTIME=2m
	@GO="$(GO)" GOFLAGS="$(GOFLAGS) -tags=$(TAGS)" SEED=$(SEED) CHAOSTIME=$(CHAOSTIME) FAULTS='$(FAULTS)' TEST_OVERLAP=$(OVERLAP) ./scripts/clients/run.sh cluster-chaos; \
		status=$$?; cat bin/clients/cluster-chaos/ledger; exit $$status

cluster-outages: ## every kind of client of five libraries goes on after each outage of three nodes: OLD=/path/to/oncelog or KAFKA=4.4.0
	@GO="$(GO)" GOFLAGS="$(GOFLAGS) -tags=$(TAGS)" FAULTS='$(FAULTS)' ./scripts/clients/run.sh cluster-outages

cluster-resume: ## time the consumers and transactional producers of three libraries after a leader is isolated, hangs or is paused
	@GO="$(GO)" GOFLAGS="$(GOFLAGS) -tags=$(TAGS)" SEED=$(SEED) RESUMETIME=$(RESUMETIME) FAULTS='$(FAULTS)' ./scripts/clients/run.sh cluster-resume

cluster-sites: ## lose the main site under the transactions of two client libraries, and fail over to its standby: LOSSES=20
	@GO="$(GO)" GOFLAGS="$(GOFLAGS) -tags=$(TAGS)" LOSSES=$(LOSSES) ./scripts/clients/run.sh cluster-sites; \
		status=$$?; cat bin/clients/cluster-sites/ledger; exit $$status

bench-standby: ## what a hanging, slow or absent standby costs the voters, and its lag, through a delaying proxy
	@$(GO) build -o bin/oncelog ./cmd/oncelog
	@$(GO) test ./internal/test/clusterchaos -run '^$$' -bench Standby -benchtime 1x -chaos.oncelog="$$PWD/bin/oncelog"

cluster-upgrade: ## upgrade three nodes of each release since 0.3.0 one at a time under writes, and take one back; needs the git history: RELEASES=0.7.0
	@GO="$(GO)" SEED=$(SEED) ./scripts/cluster-upgrade.sh "$(TAGS)"

##@ Linters
.PHONY: vet tidy bugs staticcheck lint-deploy

vet: bugs ## go vet: all packages for amd64 with the build tags and the seeded bugs, and those with assembly for arm64
	GOOS=linux GOARCH=arm64 $(GO) vet $(UNOPTIMIZED) $$($(GO) list -f '{{if .SFiles}}{{.ImportPath}}{{end}}' ./...)
	GOOS=linux GOARCH=amd64 $(GO) vet $(OURS_UNOPTIMIZED) -tags '$(TAGS) plant interop differential' $(BUGS) $(PKG)
	cd bench/peers && $(GO) vet -tags '$(TAGS) few' ./...
	cd bench/raftstore && $(GO) vet -tags '$(TAGS) few' ./...
	cd $(DATABASES) && $(GO) vet $(OURS_UNOPTIMIZED) -tags '$(DATABASE_TAGS) plant' $(BUGS) ./...

tidy: ## fail if go mod tidy would change a go.mod
	$(GO) mod tidy -diff
	cd $(DATABASES) && $(GO) mod tidy -diff

bugs: ## apply the patches with the seeded bugs to copies of the source in bin/bugs; fails if one is stale
	@$(GO) run ./internal/test/bugs bin/bugs >/dev/null

staticcheck: ## run staticcheck, which is downloaded if necessary
	$(GO) run $(STATICCHECK) -tags $(TAGS) $(PKG)
	cd bench/peers && $(GO) run $(STATICCHECK) -tags '$(TAGS) few' ./...
	cd bench/raftstore && $(GO) run $(STATICCHECK) -tags '$(TAGS) few' ./...
	cd $(DATABASES) && $(GO) run $(STATICCHECK) -tags '$(DATABASE_TAGS)' ./...

lint-deploy: ## check the scripts, alerts, compose files, Kubernetes manifest and workflows with their own tools, which are installed if necessary
	scripts/lint-scripts.sh
	scripts/tools.sh promtool check rules cmd/oncelog/deploy/alerts.yaml
	scripts/tools.sh promtool test rules cmd/oncelog/deploy/alerts_test.yaml
	scripts/tools.sh docker-compose -f cmd/oncelog/deploy/compose.yaml config --quiet
	scripts/tools.sh docker-compose -f cmd/oncelog/deploy/compose-cluster.yaml config --quiet
	scripts/tools.sh kubernetes-validate --strict --kubernetes-version 1.32 cmd/oncelog/deploy/kubernetes/oncelog.yaml cmd/oncelog/deploy/kubernetes/tools/verify.yaml
	scripts/tools.sh actionlint .github/workflows/*.yaml

##@ Releases
.PHONY: release-check release

release-check: ## run the suites of a release that have not passed on this commit yet, and print a table: SUITES="sim kill"; empty: all
	@GO="$(GO)" exec scripts/release-check.sh $(SUITES)

# The compiler is faster with fewer collections.
release: ## archives for Linux, macOS and Windows in bin/release, built with the newest patch of Go; then try the one for this machine
	VERSION=$$($(GO) run -buildvcs=true ./cmd/oncelog version | cut -d ' ' -f 2 | sed 's/^v//') COMMIT_DATE=$$(git log -1 --format=%cI) \
		COMMIT_SECONDS=$$(git log -1 --format=%ct) TZ=UTC GOGC=400 GOMEMLIMIT=2GiB \
		GO="$(GO)" scripts/newest-go.sh scripts/tools.sh goreleaser release --clean --config cmd/oncelog/deploy/goreleaser.yaml $(if $(PUBLISH),,--snapshot)
	GO="$(GO)" scripts/check-archives.sh bin/release
