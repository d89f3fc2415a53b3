# make help lists the targets.
SHELL       := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := build

GO     ?= go
TOOLS  := $(CURDIR)/bin/tools
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)
TAGS   := hashicorpmetrics
LDFLAGS := -s -w -X main.version=$(VERSION)
OUT    ?= bin/agent
export CGO_ENABLED ?= 0
# All commands build with the same flags, so that each package is compiled once.
export GOFLAGS := $(strip $(filter-out -trimpath,$(shell $(GO) env GOFLAGS)) -trimpath)
# `make lint` vets the tests.
TEST_FLAGS := -tags $(TAGS) -ldflags=-w -vet=off -timeout 30m

.PHONY: help build demo test check bench bench-peers bench-scale simtest e2e-single e2e-buckets e2e-table cluster-test region-test upgrade-test power-test vm-test windows-test command-lines generate time-zones lint pictures system-packages packages packages-test

help: ## list the targets
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*##/\t/' | column -ts $$'\t'

build: ## build bin/agent, static
	$(GO) build -trimpath -tags $(TAGS) -ldflags '$(LDFLAGS)' -o $(OUT) .

PAGE_TOOLS := e2e/page/node_modules/.package-lock.json

SYSTEMS ?= darwin/arm64 darwin/amd64 windows/amd64 windows/arm64

command-lines: ## the command line for macOS and Windows, as bin/agent-SYSTEM-ARCH; takes minutes
	@for system in $(SYSTEMS); do \
	  out=bin/agent-$${system/\//-}; [[ $$system != windows/* ]] || out+=.exe; echo "$$out"; \
	  GOOS=$${system%/*} GOARCH=$${system#*/} $(MAKE) --no-print-directory -s build OUT=$$out; \
	done

packages: $(TOOLS)/nfpm ## make packages in bin/packages; ARCHS=amd64 FORMATS=deb makes only that one
	packaging/build '$(VERSION)' '$(ARCHS)' '$(FORMATS)'

packages-test: ## install what `make packages` made where it belongs, and run a job with each; takes minutes
	packaging/test

ARCHS   ?= amd64 arm64
FORMATS ?= deb rpm tar image kubernetes

$(TOOLS)/nfpm: tools/packaging/go.mod
	cd tools/packaging && $(GO) build -o $@ github.com/goreleaser/nfpm/v2/cmd/nfpm

demo: build ## run a real job on real files and check its result
	@$(GO) run ./e2e/demo -agent bin/agent

# Tests wait half of their time, so more packages run at once than there are cores. Those of whole clusters need more of
# the machine: their servers must elect leaders in time.
test: system-packages build $(TOOLS)/versitygw $(TOOLS)/gotestsum $(PAGE_TOOLS) ## install what the tests need, then run all of them
	tools/run-tests "$$($(GO) list ./... | grep -v /e2e | tr '\n' ' ')" $(TEST_FLAGS) -p $$((2 * $$(nproc)))
	@# Tests that build the agent themselves: Go's cache of results does not see that it changed.
	tools/run-tests ./e2e/... $(TEST_FLAGS) -p $$((1 + $$(nproc))) -count 1

system-packages: ## Debian packages that the tests use
	@./e2e/install-packages

generate: $(TOOLS)/protoc-gen-go ## regenerate what is generated
	$(GO) generate ./...

time-zones: ## take the time zone database of this Go toolchain; do it before a release
	cat $$($(GO) env GOROOT)/lib/time/zoneinfo.zip > internal/cron/zoneinfo.zip
	sed -n 's/^DATA=//p' $$($(GO) env GOROOT)/lib/time/update.bash > internal/cron/zoneinfo.version

$(TOOLS)/protoc-gen-go: go.mod
	GOBIN=$(TOOLS) $(GO) install google.golang.org/protobuf/cmd/protoc-gen-go google.golang.org/grpc/cmd/protoc-gen-go-grpc

$(TOOLS)/golangci-lint: tools/go.mod
	cd tools && $(GO) build -o $@ github.com/golangci/golangci-lint/v2/cmd/golangci-lint

$(TOOLS)/gotestsum: tools/go.mod
	cd tools && $(GO) build -o $@ gotest.tools/gotestsum

$(TOOLS)/versitygw: tools/versitygw/go.mod
	cd tools/versitygw && $(GO) build -o $@ github.com/versity/versitygw/cmd/versitygw

lint: $(TOOLS)/golangci-lint $(PAGE_TOOLS)
	$(TOOLS)/golangci-lint run
	cd e2e/page && node_modules/.bin/tsc -p .
	e2e/page/node_modules/.bin/eslint -c e2e/page/eslint.config.js ui/page e2e/page/*.*js

$(PAGE_TOOLS): e2e/page/package-lock.json | system-packages
	cd e2e/page && npm ci --no-audit --no-fund --ignore-scripts --loglevel=error

pictures: build $(PAGE_TOOLS) ## take the pictures of docs/page.md again
	SHEAF_PICTURES=$(CURDIR)/docs/page $(GO) test $(TEST_FLAGS) -count 1 -run 'TestPage$$' ./e2e

check: system-packages generate lint ## format, lint, wording, regenerate, tidy; fail on a dirty tree
	$(GO) test $(TEST_FLAGS) ./internal/archtest ./command -run 'TestPlainEnglish|TestSummaries'
	$(GO) mod tidy
	@# Programs are not linked here: lint checks them, and the tests build and run them.
	$(GO) build -buildmode=archive -tags $(TAGS) ./...
	@git diff --exit-code --stat || { echo "make check changed the tree: commit what it made"; exit 1; }
	@test -z "$$(git status --porcelain)" || { git status --short; echo "the tree is not clean"; exit 1; }

simtest: ## the protocol under 10,000 seeds, the three planted faults, and a year of schedules in all time zones
	$(GO) test ./server/simtest -count 1 -v -run 'TestSeeds$$' -seeds 10000
	$(GO) test ./server/simtest -count 1 -v -run TestPlantedFaultsAreFound
	$(GO) test ./server/standing/periodic -count 1 -timeout 1h -v -run TestYearInAllZones -year

e2e-single: system-packages ## the drivers against each other with a partition for every file; takes minutes
	SHEAF_BATCH_SIZES=1 $(GO) test -tags $(TAGS) -timeout 60m -count 1 -v -run TestDriversAgree ./e2e

e2e-buckets: system-packages $(TOOLS)/versitygw ## 20,000 objects with each driver, results published to another bucket; takes minutes
	SHEAF_OBJECTS=20000 $(GO) test -tags $(TAGS) -timeout 60m -count 1 -v -run 'TestPublish' ./e2e

e2e-table: system-packages $(TOOLS)/versitygw ## a table of 5 GiB cut on disk and in a bucket, plain and compressed; takes minutes and 16 GB of disk
	SHEAF_TABLE_MIB=5120 $(GO) test -tags $(TAGS) -timeout 120m -count 1 -v -run 'TestHugeTable' ./e2e

windows-test: build ## the Windows program's commands under Wine, against an agent on this machine; takes minutes
	@./e2e/wine/install
	$(GO) run ./e2e/wine -agent bin/agent

cluster-test: system-packages ## three servers and five clients under every fault, at full length; takes an hour or two
	$(GO) test -tags $(TAGS) -timeout 4h -count 1 -v ./e2e/cluster -long

region-test: system-packages ## three regions with 80 ms between them, cut off, slowed down and killed, at full length; takes minutes
	$(GO) test -tags $(TAGS) -timeout 1h -count 1 -v ./e2e/regions -long

power-test: system-packages ## 50 power failures in mid-stream, on ext4 and xfs; takes minutes
	$(GO) test -tags $(TAGS) -timeout 1h -count 1 -v ./e2e/power -long

upgrade-test: ## clusters of each release become clusters of this version, in every order; takes minutes
	$(GO) test -tags $(TAGS) -timeout 30m -count 1 -v ./e2e/upgrade -long

vm-test: $(TOOLS)/containerd-1.7/containerd $(TOOLS)/containerd-2/containerd ## the package, its unit and the drivers in a virtual machine with cgroup v2; takes minutes
	@./e2e/vm/install-packages
	$(MAKE) packages ARCHS=amd64 FORMATS=deb
	$(GO) test -tags $(TAGS),vm -timeout 2h -count 1 -v ./e2e/vm

$(TOOLS)/containerd-%/containerd: tools/containerd-%/go.mod
	mkdir -p $(@D)
	cd tools/containerd-$* && $(GO) build -trimpath -tags 'no_btrfs no_cri no_zfs no_aufs' -ldflags '-s -w' -o $(@D)/ tool

bench-peers: ## Debian packages that make bench compares with
	@./e2e/bench/install-peers

bench: build bench-peers ## print figures beside their limits and peers; takes minutes
	$(GO) run ./e2e/bench -agent bin/agent -plot docs/bench.svg -only start,latency,wasm,exec,peers,mock,sizes,fair,runs,local,results,growth,remote,prefixes,objects,placement,files,containers,tails

bench-scale: build $(PAGE_TOOLS) ## the same with a thousand clients, a million files, ten million partitions
	$(GO) run ./e2e/bench -agent bin/agent -only split,fleet,failover,submit,table,standing,page,reuse
