# The targets of daily work. CI runs the same ones (.ci/run). The included files have all others.

GO ?= go
# Every test target enables the invariants, which cost time.
TAGS ?= invariants
# Packages that the targets use.
PKG ?= ./...
# How long each fuzz target runs.
FUZZTIME ?= 1m
# How long all simulators together play random histories.
SIMTIME ?= 10m
# make sim: 0 leaves out the search for the seeded bugs.
SIMBUGS ?= 1
# make sim, stress, kill and power-loss: 1 writes every portion of a journal run directly into its segment.
SHARE ?= 0
# The same targets: 1 makes flushes overlap as on a slow disk.
OVERLAP ?= 0
# make sim, stress, kill and power-loss: 1 runs every store as on a server with many cores.
MANYCORES ?= 0
# Which benchmarks run, how often, and how long each.
BENCH ?= .
COUNT ?= 1
BENCHTIME ?= 1s
# make race: -short leaves out the slow tests.
RACEFLAGS ?=
# make run: -short makes it take a second.
RUNFLAGS ?=
# Empty: the targets share what Go has compiled with plain go commands. With -trimpath, all clones share it instead.
TRIMPATH ?=

# The checks share one build of this module, which compiles faster without debug information. Some tests run the go
# command, and with the same flags it finds the packages already compiled.
CHECKS = test test-ci test-full test-bugs test-sql lint staticcheck race sim kill liveness erasure stress docs api costs costs-since
# These large dependencies also compile faster without optimization.
SLOW_TO_COMPILE = github.com/aws/... github.com/twmb/franz-go/pkg/kgo github.com/twmb/franz-go/pkg/kadm
CHECK_FLAGS := $(shell $(GO) env GOFLAGS) $(TRIMPATH) '-tags=$(TAGS)' -gcflags=github.com/oncelog/oncelog/...=-dwarf=false \
	$(foreach pattern,$(SLOW_TO_COMPILE),'-gcflags=$(pattern)=-N -l -dwarf=false')
$(CHECKS): export GOFLAGS := $(CHECK_FLAGS)

.DEFAULT_GOAL := help

##@ Daily work
.PHONY: run test test-ci lint race sim fuzz bench docs api costs costs-since clean help help-all

run: ## kill and recover a pipeline, check that each record arrives exactly once, and measure the engine: DIR=dir
	@echo "Building. The first time, this takes a minute or two."
	@$(GO) run $(TRIMPATH) ./internal/test/demo -dir '$(DIR)' $(RUNFLAGS)

test: ## the quick tests of every package of the product, or all tests of some: PKG=packages
	@GO="$(GO)" ./scripts/test.sh $(if $(filter-out ./...,$(PKG)),sampled,quick) "$(TAGS)" $(PKG)

test-ci: ## all tests, including the simulators; the longest try a sample of their cases: PKG=packages
	@GO="$(GO)" ./scripts/test.sh sampled "$(TAGS)" $(PKG)

lint: vet tidy ## gofmt, vet, go.mod, import order, the patches of seeded bugs, and the listings of the exported API
	$(GO) test -vet=off -tags $(TAGS) -count=1 ./internal/test/lint

race: ## all tests under the race detector, and those of the write path again with 64 processors
	@GO="$(GO)" RACEFLAGS='$(RACEFLAGS)' ./scripts/test.sh race "$(TAGS)" $(PKG)

sim: bugs ## the simulators, with random histories for SIMTIME (10m) in all, and with their seeded bugs
	@GO="$(GO)" SIMBUGS=$(SIMBUGS) SHARE=$(SHARE) OVERLAP=$(OVERLAP) MANYCORES=$(MANYCORES) ./scripts/sim.sh "$(TAGS)" $(SIMTIME)

fuzz: ## run each fuzz target for FUZZTIME (1m)
	@GO="$(GO)" ./scripts/fuzz.sh "$(TAGS)" "$(FUZZTIME)" $(PKG)

bench: ## benchmarks, for benchstat: BENCH=regexp COUNT=n BENCHTIME=t PKG=packages
	$(GO) test -run '^$$' -timeout 2h -bench '$(BENCH)' -benchtime $(BENCHTIME) -count $(COUNT) $(PKG)

docs: ## regenerate the reference pages and the README's results; make test-ci fails if they are stale
	$(GO) test -vet=off -tags $(TAGS) -count=1 -run '^TestReference$$' ./cmd/oncelog -docs

api: ## write the listings of the exported API anew; make lint fails if they differ from it
	$(GO) test -count=1 -run '^TestAPI_Listed$$' ./internal/test/lint -api

costs: ## rewrite the counts of work in internal/test/costs/costs.txt; make test-ci fails if they are stale
	$(GO) test -vet=off -tags $(TAGS) -count=1 -timeout 30m -run '^TestCosts$$' ./internal/test/costs -costs.update

costs-since: ## count the same work for an earlier commit, and fail if a count has doubled since: COMMIT=commit
	@GO="$(GO)" ./scripts/costs-since.sh '$(COMMIT)'

clean: ## remove built files and cached test results
	rm -rf bin
	$(GO) clean -testcache

help: ## list the targets
	@scripts/targets.sh short $(MAKEFILE_LIST)

help-all: ## describe all targets
	@scripts/targets.sh all $(MAKEFILE_LIST)

include scripts/suites.mk scripts/bench.mk
