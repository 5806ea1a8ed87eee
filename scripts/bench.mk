# The targets that measure the product. The Makefile includes this file.

# make bench-suite: its profile, its directory, and the format of its output (text,
# json, go).
PROFILE ?= quick
DIR ?= .
FORMAT ?= go
# make bench-peers and bench-kafka: a web page to write; a file for oncelog bench --peers; bench-kafka: such a file
# of bench-peers, whose results the page shows too; empty: none.
HTML ?=
SAVE ?=
WITH ?=
# make bench-kafka: not empty: three nodes of each broker.
CLUSTER ?=
# make bench-model: flags such as -cores 64, -drive 10 or -rows 16384/256/512; -h lists them.
MODELFLAGS ?=
# make bench-instructions: a package, one of its benchmarks, and the number of operations to count.
COUNTED ?= ./internal/test/store RecordPipeline/durability=os/shape=value/reuse=false 200000
# make bench-publish and bench-tables: the benchmarks, by their names in bench/results.json (empty: all);
# bench-publish: the minutes that they may take together (0: no limit).
ONLY ?=
MINUTES ?= 0

##@ Benchmarks
.PHONY: bench-suite bench-peers bench-raft bench-kafka bench-cluster bench-model model-programs bench-instructions

bench-suite: ## measure the engine beside minimal reference programs: PROFILE=quick|standard|nvme DIR=dir FORMAT=go|text|json
	@$(GO) run ./cmd/oncelog bench suite $(PROFILE) --dir $(DIR) -o $(FORMAT)

bench-peers: FORMAT = text
bench-peers: ## the same work with oncelog and the logs that a Go program could use instead: DIR=dir FORMAT=markdown HTML=page SAVE=file
	@cd bench/peers && $(GO) run . -dir $(abspath $(DIR)) -o $(FORMAT) -html '$(if $(HTML),$(abspath $(HTML)))' -save '$(if $(SAVE),$(abspath $(SAVE)))'

bench-raft: ## test a LogStore for hashicorp/raft on one log, and compare it with raft-wal: DIR=dir BENCH=regexp COUNT=n BENCHTIME=t
	cd bench/raftstore && TMPDIR='$(abspath $(DIR))' $(GO) test -timeout 2h -bench '$(BENCH)' -benchtime $(BENCHTIME) -count $(COUNT) .

bench-kafka: ## oncelog serve beside Apache Kafka and kfake, with the same client: DIR=dir KAFKA_VERSION=4.1.2 HTML=page SAVE=file WITH=file CLUSTER=1
	@cd bench/peers && KAFKA_VERSION=$(firstword $(KAFKA_VERSION)) $(GO) run ./brokers -dir $(abspath $(DIR)) \
		-html '$(abspath $(HTML))' -save '$(abspath $(SAVE))' -with '$(abspath $(WITH))' $(if $(CLUSTER),-cluster)

bench-cluster: ## three nodes behind limited links and disks, as a share of their bound; needs Linux and root
	$(GO) build -o bin/ ./cmd/oncelog ./internal/test/clusterbench
	@bin/clusterbench -oncelog bin/oncelog -dir bin

bench-instructions: ## count the instructions of one operation of a Go benchmark; needs valgrind: COUNTED="package benchmark operations"
	@GO="$(GO)" scripts/instructions.sh $(COUNTED)

bench-model: model-programs ## the engine on a modelled NVMe server, in virtual time; fails if a row misses its share: MODELFLAGS="-cores 64"
	@bin/bench/servermodel $(MODELFLAGS)

# Go's virtual clock never moves in a program that uses cgo.
model-programs:
	@CGO_ENABLED=0 $(GO) build -tags faketime -o bin/bench/ ./internal/test/servermodel/modelround
	@$(GO) build -o bin/bench/ ./internal/test/servermodel

##@ Published figures
.PHONY: bench-programs bench-publish bench-tables profile

bench-programs: ## build what bench-publish runs, in bin/bench; needs Maven and Java
	$(GO) build -o bin/bench/ ./cmd/oncelog ./cmd/oncelog/internal/publish
	cd bench/peers && $(GO) build -o ../../bin/bench/ . ./brokers ./lookups
	KAFKA_VERSION=$(firstword $(KAFKA_VERSION)) internal/test/interop/kafka/kafka.sh --classpath >/dev/null

bench-publish: bench-programs ## measure the tables of the benchmark page again, on an idle machine: DIR=dir ONLY=engine,broker MINUTES=30
	@KAFKA_VERSION=$(firstword $(KAFKA_VERSION)) bin/bench/publish -dir '$(DIR)' -only '$(ONLY)' -minutes $(MINUTES); \
		status=$$?; $(MAKE) docs && exit $$status

bench-tables: ## print the published tables with their methods and commands: ONLY=engine,broker
	@$(GO) run ./cmd/oncelog/internal/publish -print -only '$(ONLY)'

profile: ## measure the profile anew with which make release optimises the command for Linux: DIR=dir
	GO="$(GO)" scripts/profile.sh $(DIR) cmd/oncelog/deploy/bench.pgo
