# make help lists the targets.
SHELL       := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := build

GO     ?= go
MODULE := github.com/sheaf-run/agent
TOOLS  := $(CURDIR)/bin/tools
VERSION := $(shell sed -n 's/^const release = "\(.*\)"/\1/p' command/version.go)
COMMIT ?= $(shell git describe --always --abbrev=8 --exclude '*' --dirty=.dirty 2>/dev/null)
TAGS   := hashicorpmetrics
LDFLAGS := -s -w -X main.commit=$(COMMIT)
OUT    ?= bin/agent
export CGO_ENABLED ?= 0
# On Debian, the PATH of an ordinary user lacks programs that the tests run as root.
export PATH := $(PATH):/usr/local/sbin:/usr/sbin:/sbin
# All commands build with the same flags, so that each package is compiled once. No program is linked with DWARF.
# With less garbage collection, the compiler takes a fifth less time. The tests keep the default.
BUILD_FLAGS := -trimpath -gcflags=all=-dwarf=false '-toolexec=env GOGC=400'
export GOFLAGS := $(strip $(filter-out $(BUILD_FLAGS),$(shell $(GO) env GOFLAGS)) $(BUILD_FLAGS))
# No test reaches a developer's Docker or Podman. Those of the engines start their own, and name it.
TEST_ENV := SHEAF_ENGINE=none
# `make lint` vets the tests. With empty caches on a slow machine, e2e/upgrade takes 45 minutes: it first builds each release.
TEST_FLAGS := -tags $(TAGS) -ldflags=-w -vet=off -timeout 75m
# The seed of all property and history tests; see internal/testkit/seeded. Go's test cache does not see it.
export RAPID_SEED ?= 1
ifneq ($(RAPID_SEED),1)
TEST_FLAGS += -count 1
endif

# Tests that mount file systems and start containers run as root, which has a build cache of its own.
# With SHEAF_TEST_ALL, a test that lacks something fails instead of skipping.
AS_ROOT = env SHEAF_TEST_ALL=1 $(TEST_ENV)
ifneq ($(shell id -u),0)
AS_ROOT = sudo env SHEAF_TEST_ALL=1 $(TEST_ENV) PATH="$$PATH" GOFLAGS="$$GOFLAGS" CGO_ENABLED=$(CGO_ENABLED) \
  GOMODCACHE="$$($(GO) env GOMODCACHE)" RAPID_SEED=$(RAPID_SEED) SHEAF_TEST_JSON="$${SHEAF_TEST_JSON:-}"
endif
LONG_TEST = $(GO) test -tags $(TAGS) -count 1 -v

.PHONY: help version build demo test test-system test-launchers test-consensus explore test-all test-suites test-changed current-test check lint generate command-reference pictures
.PHONY: go-tools test-tools system-tools lint-packages system-packages
.PHONY: simtest chains-test backfill-test e2e-single e2e-buckets e2e-table cluster-test region-test upgrade-test upload-test power-test vm-test windows-test
.PHONY: kubernetes-tools everywhere-test test-pods bench-kubernetes mutation-test ipfs-test nfs-test bench-nfs bench-regions wasm-python-test site
.PHONY: network-test safety-test race-test pool-test kubernetes-test remote-test python-test recipes-test bench bench-peers bench-scale packages packages-test
help: ## list the targets
	@grep -hE '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*##/\t/' | column -ts $$'\t'

version: ## print the release of this source
	@echo $(VERSION)

build: ## build bin/agent, static, and its second name bin/sheaf
	$(GO) build -trimpath -tags $(TAGS) -ldflags '$(LDFLAGS)' -o $(OUT) .
	@[ $(OUT) != bin/agent ] || ln -sf agent bin/sheaf

PAGE_TOOLS := e2e/page/node_modules/.package-lock.json

SYSTEMS ?= darwin/arm64 darwin/amd64 windows/amd64 windows/arm64

packages: $(TOOLS)/nfpm ## build packages in bin/packages; ARCHS=amd64 FORMATS=deb builds only that one
	packaging/build '$(VERSION)' '$(ARCHS)' '$(FORMATS)' '$(SYSTEMS)'

packages-test: ## install each package of `make packages` in a fresh system, and run a job with it; takes minutes
	$(AS_ROOT) packaging/test

ARCHS   ?= amd64 arm64
FORMATS ?= deb rpm tar image kubernetes wheel laptops

$(TOOLS)/nfpm: tools/packaging/go.mod
	cd tools/packaging && $(GO) build -o $@ github.com/goreleaser/nfpm/v2/cmd/nfpm

demo: build ## run a real job on real files and check its result; needs no root
	@$(GO) run ./e2e/cmd/demo -agent bin/agent

# The tiers of tests. The longest suites come first, so that no core is idle while the last one runs.
BASIC_SUITES  := ./e2e/run ./e2e/stored ./e2e/rig/harness ./e2e/cmd/mutation ./e2e/rig/plot ./e2e/rig/port ./e2e/cmd/report ./e2e/rig/strictshell
LONGEST_SUITES := ./e2e/cluster ./e2e/regions ./e2e/upgrade ./e2e/operations ./e2e/tasks ./e2e/standing ./e2e/reuse \
                 ./e2e/nodes ./e2e/resume ./e2e/remote ./e2e/ssh ./e2e/results ./e2e/inputs \
                 ./e2e/jobs ./e2e/buckets ./e2e/containers ./e2e/pipelines ./drivers/containerd ./e2e/pools ./e2e/python
SYSTEM_SUITES  = $(LONGEST_SUITES) $(filter-out $(BASIC_SUITES) $(LONGEST_SUITES),$(filter ./e2e/% ./server/simtest%,$(PACKAGES)))
# The browser gets the machine to itself: its tests make thousands of round trips, each of which waits for a busy core.
PAGE_SUITE     := ./e2e/page
SHARING_SUITES = $(filter-out $(PAGE_SUITE),$(SYSTEM_SUITES))
skip_slow      = -skip $(shell awk '$$1 == "$(1)" { gsub("/", "$$/^", $$3); print "^" $$3 "$$" }' e2e/slow-tests | paste -sd '|' -)
UNIT_TESTS     = ./command ./agent/httpapi ./drivers/wasm ./server $(filter-out $(SYSTEM_SUITES) ./e2e/%,$(PACKAGES))
PACKAGES       = $(patsubst $(MODULE)%,.%,$(shell $(GO) list -tags $(TAGS) ./...))

# Tests wait half of their time, so more packages run concurrently than there are cores. Tests of whole clusters get more of the machine:
# their servers must elect leaders in time. They also build the agent themselves, so Go's test cache does not see that it changed.
UNIT_FLAGS  = -p $$((2 * $$(nproc)))
SUITE_FLAGS = -p $$((2 + $$(nproc))) -count 1
RUN_TESTS   = tools/private-tmp tools/run-tests "$(TEST_FLAGS)"
BASIC_FLAGS = $(SUITE_FLAGS) -parallel $$((3 * $$(nproc)))

test: $(TOOLS)/gotestsum $(if $(COMPLETE),test-tools) ## run the unit tests, a cluster and agent run; COMPLETE=1 skips none, with packages and sudo
	@$(if $(COMPLETE),$(AS_ROOT),env $(TEST_ENV)) $(RUN_TESTS) \
	  "$(UNIT_FLAGS) $(call skip_slow,unit)" "$(UNIT_TESTS)" "$(BASIC_FLAGS) $(call skip_slow,basic)" "$(BASIC_SUITES)"

test-system: system-tools ## test jobs, the page, containers, faults, regions, SSH, Slurm, buckets, Python, the manual and the last upgrade; uses sudo
	@$(AS_ROOT) SHEAF_TEST_RELEASES=last $(RUN_TESTS) "$(SUITE_FLAGS) $(call skip_slow,system)" "$(SHARING_SUITES)" \
	  "$(SUITE_FLAGS) $(call skip_slow,system)" "$(PAGE_SUITE)"

test-launchers: system-tools ## run the README's job and the table of residues with Podman and Apptainer; needs micromamba, and uses sudo
	@$(AS_ROOT) SHEAF_TEST_LAUNCHERS='podman apptainer' e2e/pools/with-conda apptainer 'apptainer podman' \
	  $(RUN_TESTS) "$(SUITE_FLAGS) -run TestLaunchers//(thumbnails|residue)" ./e2e/containers

test-consensus: system-tools ## test server/consensus with the race detector
	@env CGO_ENABLED=1 $(TEST_ENV) $(RUN_TESTS) -race ./server/consensus

test-all: system-tools ## run both, all slow tests, and the upgrades from every release; uses sudo
	@$(AS_ROOT) $(RUN_TESTS) "$(UNIT_FLAGS)" "$(UNIT_TESTS)" "$(BASIC_FLAGS)" "$(BASIC_SUITES)" \
	  "$(SUITE_FLAGS)" "$(SHARING_SUITES)" "$(SUITE_FLAGS)" "$(PAGE_SUITE)"

test-suites: system-tools ## run all tests of some packages, as in SUITES='./e2e/ssh ./e2e/resume'; uses sudo
	@$(AS_ROOT) $(RUN_TESTS) "$(SUITE_FLAGS)" "$(or $(SUITES),$(error name the packages with SUITES=))"

FUZZ_TIME ?= 20s
explore: SEED = $(shell echo $$((2 + SRANDOM % 1000000000)))
explore: system-tools ## run the property and history tests with a new seed or SEED, and each fuzz function for FUZZ_TIME; uses sudo
	$(AS_ROOT) tools/explore $(SEED) $(FUZZ_TIME) '$(TEST_FLAGS)'

CURRENT_SUITES := ./e2e/containers ./e2e/ssh ./e2e/resume ./drivers/containerd ./e2e/pools ./e2e/run ./drivers/trace ./launch
NEWEST_PYTHON  := 3.15
current-test: system-tools ## test containers, SSH, Slurm, agent run and tracing on Debian's testing, and the newest Python; needs micromamba
	@$(AS_ROOT) SHEAF_TEST_LAUNCHERS='containerd runc crun docker podman' e2e/rig/current/with-testing \
	  $(RUN_TESTS) "$(SUITE_FLAGS)" "$(CURRENT_SUITES)"
	@$(AS_ROOT) SHEAF_TEST_LAUNCHERS=apptainer e2e/pools/with-conda apptainer apptainer $(RUN_TESTS) "$(SUITE_FLAGS)" ./e2e/containers
	@$(AS_ROOT) e2e/pools/with-conda python$(NEWEST_PYTHON) 'python=$(NEWEST_PYTHON) cloudpickle tqdm pytest numpy joblib' \
	  env SHEAF_TEST_PYTHON=python$(NEWEST_PYTHON) $(RUN_TESTS) "$(SUITE_FLAGS) -run TestPackage/local" ./e2e/python

go-tools: $(addprefix $(TOOLS)/,gotestsum golangci-lint actionlint versitygw protoc-gen-go)
test-tools: $(TOOLS)/gotestsum $(TOOLS)/versitygw $(PAGE_TOOLS)
	@./e2e/install-packages test
	$(GO) mod download
system-tools: test-tools
	@./e2e/install-packages system
lint-packages:
	@./e2e/install-packages lint
system-packages: ## install the Debian packages of all tests
	@./e2e/install-packages system

generate: $(TOOLS)/protoc-gen-go ## regenerate all generated code
	$(GO) generate ./...

site: ## build the manual as a site with a search, in bin/site; serve that with `python3 -m http.server -d bin/site`
	@tools/install-missing mkdocs /usr/share/doc/mkdocs-material/copyright=mkdocs-material
	PYTHONDONTWRITEBYTECODE=1 mkdocs build --quiet --strict -f tools/site/mkdocs.yml

command-reference: ## write docs/command-reference.md from the help texts
	$(GO) test $(TEST_FLAGS) ./command -run TestReferencePage -update-reference

$(TOOLS)/protoc-gen-go: go.mod
	GOBIN=$(TOOLS) $(GO) install google.golang.org/protobuf/cmd/protoc-gen-go google.golang.org/grpc/cmd/protoc-gen-go-grpc

$(TOOLS)/golangci-lint: tools/go.mod
	cd tools && $(GO) build -o $@ github.com/golangci/golangci-lint/v2/cmd/golangci-lint

$(TOOLS)/actionlint: tools/actionlint/go.mod
	cd tools/actionlint && $(GO) build -o $@ github.com/rhysd/actionlint/cmd/actionlint

$(TOOLS)/gotestsum: tools/go.mod
	cd tools && $(GO) build -o $@ gotest.tools/gotestsum

$(TOOLS)/versitygw: tools/versitygw/go.mod
	cd tools/versitygw && $(GO) build -o $@ github.com/versity/versitygw/cmd/versitygw

lint: $(TOOLS)/golangci-lint $(TOOLS)/actionlint $(PAGE_TOOLS) lint-packages ## run the linters and the type checkers
	GOGC=400 GOMEMLIMIT=6GiB $(TOOLS)/golangci-lint run
	$(TOOLS)/actionlint -shellcheck= -pyflakes= .github/workflows/*.yml
	/usr/bin/python3 -m flake8 --config python/.flake8 $$(git ls-files '*.py') packaging/wheel
	cd python && /usr/bin/python3 -m mypy
	cd e2e/page && node_modules/.bin/tsc -p .
	e2e/page/node_modules/.bin/eslint -c e2e/page/eslint.config.js ui/page e2e/page/*.*js

$(PAGE_TOOLS): e2e/page/package-lock.json | lint-packages
	cd e2e/page && npm ci --engine-strict --no-audit --no-fund --ignore-scripts --loglevel=error

pictures: build test-tools ## retake the screenshots of docs/monitoring.md
	$(AS_ROOT) SHEAF_PICTURES=$(CURDIR)/docs/page $(GO) test $(TEST_FLAGS) -count 1 -run 'TestPage$$' ./e2e/page

check: lint-packages generate lint ## format, lint, regenerate, tidy; fail on a dirty tree
	$(GO) mod tidy
	@# Programs are not linked here: lint checks them, and the tests build and run them.
	$(GO) build -buildmode=archive -tags $(TAGS) ./...
	@git diff --exit-code --stat || { echo "make check changed the tree: commit the changes"; exit 1; }
	@test -z "$$(git status --porcelain)" || { git status --short; echo "the tree is not clean"; exit 1; }

simtest: ## simulate the protocol with 10,000 seeds and eleven planted faults, and a year of schedules in all time zones; takes about half an hour
	$(GO) test ./server/simtest -count 1 -timeout 1h -v -run 'TestSeeds$$' -seeds 10000
	$(GO) test ./server/simtest -count 1 -v -run TestPlantedFaultsAreFound
	$(GO) test ./server/standing/periodic -count 1 -timeout 1h -v -run TestYearInAllZones -year

chains-test: ## check the contract of standing pipelines in 1,000 random histories; takes minutes
	$(LONG_TEST) -timeout 1h ./server/leader -run TestChains -chain-seeds 125

backfill-test: test-tools ## backfill a year of examples/daily on a real cluster, through faults; uses sudo
	$(AS_ROOT) $(LONG_TEST) -timeout 1h ./e2e/standing -run TestDailyBackfill -long

CONCURRENT := ./agent ./api ./client/... ./command/... ./data/bucket ./data/cache ./data/output/store ./data/source/s3 \
              ./drivers/exec ./drivers/plugin ./drivers/trace ./userfiles/deps ./internal/network/federation ./internal/network/gossip \
              ./internal/network/membership ./internal/stall ./internal/network/tunnel ./server ./server/consensus ./server/dispatch \
              ./server/gateway ./server/leader/... ./server/multiregion/... ./server/rpc
race-test: system-packages $(TOOLS)/versitygw ## run the concurrent packages, and a cluster under faults, with the race detector; takes about half an hour
	$(AS_ROOT) CGO_ENABLED=1 tools/private-tmp $(GO) test $(TEST_FLAGS) -race $(CONCURRENT)
	$(AS_ROOT) tools/private-tmp $(GO) test $(TEST_FLAGS) -count 1 ./e2e/cluster -run TestLedger -agent-race
	$(AS_ROOT) tools/private-tmp $(GO) test $(TEST_FLAGS) -count 1 ./e2e/network -agent-race

e2e-single: system-packages ## compare the drivers, with one partition per file, and fetch 70,000 files; takes minutes
	$(AS_ROOT) SHEAF_BATCH_SIZES=1 $(LONG_TEST) -timeout 60m -run 'TestDriversAgree|TestLargeLogs|TestArbitraryFileNames' \
	  ./e2e/tasks ./e2e/results ./e2e/inputs -long

e2e-buckets: system-packages $(TOOLS)/versitygw ## run 20,000 objects through each driver and publish them, resume 100 histories of a bucket, and list a real SeaweedFS; needs micromamba
	$(AS_ROOT) SHEAF_OBJECTS=20000 $(LONG_TEST) -timeout 60m -run 'TestPublish' ./e2e/results -long
	$(AS_ROOT) $(LONG_TEST) -timeout 60m -run 'TestOracle|TestDirectHistories' ./e2e/buckets -long
	$(AS_ROOT) e2e/pools/with-conda weed seaweedfs=4.18 $(LONG_TEST) -tags $(TAGS),seaweedfs -timeout 30m ./e2e/buckets -run SeaweedFS
e2e-table: system-packages $(TOOLS)/versitygw ## split a table of 5 GiB; takes minutes and 16 GB of disk
	$(AS_ROOT) SHEAF_TABLE_MIB=5120 $(LONG_TEST) -timeout 120m -run 'TestHugeTable' ./e2e/inputs -long

recipes-test: system-packages ## follow docs/recipes.md with the real programs, from Debian and conda-forge; needs micromamba
	$(AS_ROOT) e2e/operations/with-real-programs $(LONG_TEST) -timeout 30m ./e2e/operations -run 'TestRecipes|TestRealJobs|TestOneLiners'

windows-test: build system-packages ## run the Windows command line under Wine, against a local agent and an SSH host; takes minutes
	@./e2e/cmd/wine/install
	$(AS_ROOT) $(GO) run ./e2e/cmd/wine -agent bin/agent

cluster-test: system-packages ## test three servers and five clients under every fault; takes 45 minutes
	$(AS_ROOT) $(LONG_TEST) -timeout 4h ./e2e/cluster -long -logs $(CURDIR)/bin/logs
	$(AS_ROOT) $(LONG_TEST) -timeout 1h ./e2e/nodes -run TestDamageAndRestarts -long -logs $(CURDIR)/bin/logs

region-test: system-packages $(TOOLS)/versitygw ## test three regions 80 ms apart under partitions, delays and kills; takes 15 minutes
	$(AS_ROOT) $(LONG_TEST) -timeout 1h ./e2e/regions -long -logs $(CURDIR)/bin/logs

network-test: system-packages $(TOOLS)/versitygw ## share and publish files in 30 random histories of faults; takes about half an hour
	$(AS_ROOT) $(LONG_TEST) -timeout 2h ./e2e/network -long -logs $(CURDIR)/bin/logs

remote-test: system-packages ## compare 1,000 random commands on this machine and with -on cluster; takes about half an hour
	$(AS_ROOT) $(LONG_TEST) -timeout 1h ./e2e/remote -long

safety-test: system-packages ## check in 2,200 random histories that agent run destroys no only copy; takes 20 minutes
	@tools/install-missing pdflatex=texlive-latex-base make python:h5py=python3-h5py
	$(AS_ROOT) $(LONG_TEST) -timeout 1h ./e2e/safety -long

pool-test: system-packages ## test SSH, Slurm, Apptainer and Kubernetes at full length; needs micromamba
	$(AS_ROOT) $(LONG_TEST) -timeout 1h ./e2e/pools ./e2e/ssh -long
	$(AS_ROOT) $(LONG_TEST) -timeout 1h ./e2e/nodes -run TestResultsOutliveTransientClients -long
	$(AS_ROOT) $(LONG_TEST) -timeout 1h ./e2e/operations -run '(TestRecipes|TestOneLiners)/^(ssh|slurm)$$' -long
	$(AS_ROOT) e2e/pools/with-conda apptainer apptainer $(LONG_TEST) -tags $(TAGS),apptainer -timeout 30m ./drivers/containerexec
	$(AS_ROOT) e2e/pools/with-conda apptainer apptainer $(LONG_TEST) -tags $(TAGS),apptainer -timeout 30m ./e2e/pools -run Apptainer
	$(AS_ROOT) e2e/pools/with-conda kube-apiserver 'kubernetes-server=1.34 kubernetes-client=1.34 etcd' \
	  $(LONG_TEST) -tags $(TAGS),kubernetes -timeout 30m ./e2e/pools -run Kubernetes

WITH_KUBERNETES = $(AS_ROOT) SHEAF_TEST_KUBECONFIG="$${SHEAF_TEST_KUBECONFIG:-}" \
  e2e/pools/with-conda kubelet 'kubernetes-server=1.34 kubernetes-node=1.34 kubernetes-client=1.34 etcd' e2e/kubernetes/with-cluster

kubernetes-tools: system-tools # which downloads all modules: the cluster has no network
	tools/install-missing /usr/lib/cni/bridge=containernetworking-plugins openssl

test-pods: kubernetes-tools ## run the README's job on Kubernetes, both ways; needs micromamba, and cgroup v1 or SHEAF_TEST_KUBECONFIG
	@$(WITH_KUBERNETES) $(RUN_TESTS) \
	  "-count 1 -tags $(TAGS),kubernetes -run TestManual$(if $(SHEAF_TEST_KUBECONFIG),,|TestInstallation|TestStrictCluster)" ./e2e/kubernetes

kubernetes-test: kubernetes-tools ## test pods with a real kubelet, under faults; needs the same, and takes ten minutes
	$(WITH_KUBERNETES) $(LONG_TEST) -tags $(TAGS),kubernetes -parallel 2 -timeout 40m ./e2e/kubernetes

everywhere-test: system-tools kubernetes-tools ## run the table of features on every target, with and without root; takes ten minutes
	$(AS_ROOT) $(LONG_TEST) -timeout 30m ./e2e/containers -run TestEverywhere
	$(WITH_KUBERNETES) $(LONG_TEST) -tags $(TAGS),kubernetes -timeout 40m ./e2e/kubernetes -run TestEverywhere

bench-kubernetes: kubernetes-tools ## compare -on kubernetes with an Indexed Job, and measure it with 50 pods; takes ten minutes
	$(WITH_KUBERNETES) $(LONG_TEST) -tags $(TAGS),kubernetes -timeout 1h ./e2e/kubernetes -run '^$$' -bench . -benchtime 1x

wasm-python-test: ## build CPython for WebAssembly, and run its example locally and on a cluster; takes ten minutes the first time
	tools/install-missing python:tabulate=python3-tabulate
	e2e/wasm-python $(TOOLS)/wasm-python
	SHEAF_TEST_WASM_PYTHON=$(abspath $(TOOLS)/wasm-python) $(LONG_TEST) -tags $(TAGS),wasmpython ./e2e/tasks -run TestWasmPython

python-test: system-packages ## install the Python package from a wheel and from Git, and follow its page on every target and in Jupyter; run 500 jobs of Snakemake
	$(AS_ROOT) $(LONG_TEST) -timeout 1h ./e2e/python -long

power-test: system-packages ## cut the power of a busy agent 50 times, on ext4 and xfs; takes minutes
	$(AS_ROOT) $(LONG_TEST) -timeout 1h ./e2e/power -long

upload-test: system-packages ## upload 10 GiB and 200,000 files while the command and the leader are killed; takes minutes and 35 GB of disk
	$(AS_ROOT) $(LONG_TEST) -timeout 1h ./e2e/upload -long -run TestKills

BASE ?= HEAD
SEED ?= 1
TIME ?= 30m
mutation-test: ## list changes of the lines since BASE that their package's tests miss; PATHS, SEED and TIME choose the sample
	env $(TEST_ENV) $(GO) run ./e2e/cmd/mutation -base $(BASE) -seed $(SEED) -time $(TIME) -test-flags '$(TEST_FLAGS)' $(PATHS)

test-changed: ## run the slow tests and campaigns for the files that differ from BASE; DRY=1 only prints them
	@DRY='$(DRY)' tools/test-changed '$(BASE)'

ipfs-test: system-packages ## make thumbnails of 10,000 images from a real Kubo, and count the requests; takes minutes
	$(AS_ROOT) $(LONG_TEST) -timeout 1h ./e2e/jobs -long -run TestThumbnailsOfCID

upgrade-test: system-packages $(TOOLS)/versitygw ## upgrade clusters of each release in every order, and resume their local runs; takes about an hour
	$(AS_ROOT) $(LONG_TEST) -timeout 3h ./e2e/upgrade -long

CONTAINERDS := $(TOOLS)/containerd-1.7/containerd $(TOOLS)/containerd-2/containerd

vm-test: $(CONTAINERDS) ## test the package, its unit and the drivers in a virtual machine with cgroup v2; takes about half an hour
	@./e2e/vm/install-packages
	$(MAKE) packages ARCHS=amd64 FORMATS=deb
	$(GO) test -tags $(TAGS),vm -timeout 2h -count 1 -v ./e2e/vm

IN_VM = $(GO) run -tags $(TAGS) ./e2e/vm/run -copy $(OUT) -p 'Environment=SHEAF_TEST_ALL=1 SHEAF_TEST_AGENT=/root/$(notdir $(OUT))'

nfs-test: build ## test two machines that share a home on NFS 3, NFS 4.2 and 9p, in the virtual machine; takes about half an hour
	@./e2e/vm/install-packages
	$(IN_VM) -copy python/sheaf e2e/nfs -test.v -test.timeout 2h
	$(IN_VM) e2e/safety -test.v -test.timeout 1h -test.run TestNFS

bench-regions: system-packages $(TOOLS)/versitygw ## count the bytes between three regions, and compare them with the goals; takes minutes
	$(AS_ROOT) $(LONG_TEST) -timeout 1h ./e2e/regions -run TestRegions/traffic -long

bench-nfs: build ## count the NFS calls of commands and pipelines, in the virtual machine; takes minutes
	@./e2e/vm/install-packages
	$(IN_VM) e2e/nfs -test.v -test.run '^$$' -test.bench . -test.benchtime 1x

$(TOOLS)/containerd-%/containerd: tools/containerd-%/go.mod
	mkdir -p $(@D)
	cd tools/containerd-$* && $(GO) build -trimpath -tags 'no_btrfs no_cri no_zfs no_aufs' -ldflags '-s -w' -o $(@D)/ tool

bench-peers: ## install the Debian packages that make bench compares with
	@./e2e/cmd/bench/install-peers

bench: build bench-peers $(TOOLS)/versitygw ## measure performance against floors, goals and peers; takes one to two hours
	$(GO) run ./e2e/cmd/bench -agent bin/agent -plot docs/bench.svg -network-plot docs/network.svg \
	  -only pipelines,everyday,samples,start,copies,keep,latency,wasm,compute,exec,peers,mock,sizes,fair,runs,local,run,versions,done,nfs,workers,python,grid,joblib,previous,width,images,engines,rate,project,pool,ssh,via,slurm,upload,pipe,results,push,growth,remote,prefixes,objects,buckets,large,network,direct,fastlinks,placement,files,containers,tails

bench-scale: build $(PAGE_TOOLS) ## measure with a thousand clients, a million files and ten million partitions
	$(GO) run ./e2e/cmd/bench -agent bin/agent -only split,fleet,agents,failover,submit,table,standing,chains,days,page,reuse
