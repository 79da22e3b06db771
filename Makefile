# One command per purpose; `make` alone lists the common ones, and `make help-all` every one with a ## comment. The others are their parts.
SWIFT    ?= swift
SWIFT_BUILD = $(SWIFT) build $$(.ci/requirements --flags)
# `swift build -c release`, with flags and a CPU priority for each module.
BUILD_RELEASE = .ci/swift-build
# The programs in Tests/Released stay as they were.
SOURCES   = Package.swift Plugins Sources $(filter-out Tests/Released Tests/README.md,$(wildcard Tests/*)) Benchmarks Fuzz/Sources perf/count-reads.swift
PRODUCTS  = .build/release
# With Swift's runtime in them, the programs run where no Swift is. A folder of its own: the flag compiles everything anew.
STATIC    = --scratch-path .build-static --static-swift-stdlib
# The tests have a build directory of their own, because these flags change every object. .ci/swift-frontend selects the modules to
# optimise. An optimised build omits `assert` unless -assert-config says otherwise. TEST_CLOCK lets tests advance the clock. The last
# two flags save a second type check for each module's interface, and an index of the system's modules.
BUILD_TESTS = $(BUILD_RELEASE) --build-tests \
              -debug-info-format none -Xswiftc -gline-tables-only -Xswiftc -enable-testing -Xswiftc -assert-config -Xswiftc Debug \
              -Xswiftc -DTEST_CLOCK -Xswiftc -no-emit-module-separately-wmo -Xswiftc -index-ignore-system-modules
TESTED    = .build-test/release
UNIT_TESTS = .ci/unit-tests $(TESTED)
# The suites of `make quick`, and two simulator seeds. Each must be fast in a debug build.
QUICK_SERVER = AuthRecovery|Command|Core|EtcdFault|ForcedCluster|History|Identity|LogCare|Member|NativeFrontend|Read[A-Za-z]+|Stop|User|V2
QUICK     = SystemTests|ConformanceTests|needletailTests|RaftNodeTests|aSimulatedClusterStaysLinearizableUnderRandomFaultsForTwoSeeds|ServerTests\.($(QUICK_SERVER))Tests
# Python with the packages of Tests/EndToEnd/requirements.txt.
PYTHON    = .venv-test/bin/python
# pytest workers. Cluster tests mostly wait, so there are more workers than two cores could keep busy.
JOBS     ?= 6
END_TO_END = $(PYTHON) -m pytest Tests/EndToEnd -v --durations=25
SCRIPTS  ?=
# Swift and Python tests that are marked `long` run in `make test-full`, and the others in `make test`.
TEST_TIER ?= all
# Tests that are selected by name run whatever their tier.
SELECTED  = $(FILTER)$(KEYWORDS)$(SCRIPTS)
TIMES    ?= 20
MINUTES  ?= 10
DATA     ?= ./default.needletail
SERVE    ?=
PREFIX   ?= /usr/local
DESTDIR  ?=
LIB      ?= .build-lib
IMAGE    ?= .build-image/needletail.tar

# Python's sets in the same order each time.
export PYTHONHASHSEED = 0
# Container images often set this. Every pytest worker and script would then compile the same modules again.
unexport PYTHONDONTWRITEBYTECODE

# A shell starts background jobs with SIGINT and SIGQUIT ignored, and child processes inherit that. Tests send these signals, so
# every recipe restores them. The option needs coreutils 8.31; a build must also work without it.
ifeq ($(shell env --default-signal=INT,QUIT echo supported 2>/dev/null),supported)
SHELL := /usr/bin/env --default-signal=INT,QUIT /bin/sh
endif

.PHONY: help help-all deps deps-python deps-basic deps-test build build-bench static install deb image lib install-lib wheel serve cluster \
        quick test test-full test-repeat search test-speed bench figures check lint lint-swift lint-python docs generate

# $(call describe,HEADING,REGEX) prints the matching targets with their comments, in the order of their definitions.
describe = awk -F ':.*\#\# ' 'BEGIN { print "$(1)" } /^($(2)):.*\#\# / { printf "  make %-18s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

help: ## List the common targets
	@$(call describe,Build and run,deps|build|serve|cluster|bench)
	@$(call describe,\nTest,quick|test|test-full|test-repeat|search|check)
	@$(call describe,\nInstall and package,static|install|lib|install-lib|deb|image|wheel)
	@$(call describe,\nMore,help-all)

help-all: ## List all targets
	@$(call describe,All targets,[a-z-]+)

deps: ## Install the missing Debian packages that the build needs, and check their versions
	@bash .ci/dependencies build
	@.ci/requirements swift libraries

deps-python:
	@bash .ci/dependencies python
	@.ci/requirements $(ALSO_REQUIRED) python
	@bash .ci/test-venv

prepare-tests = bash .ci/dependencies build && bash .ci/dependencies basic && .ci/requirements swift test-libraries python

# What `make test` needs.
deps-basic:
	@$(prepare-tests)
	@bash .ci/test-venv

deps-test: deps-basic ## Install the tools of all tests and benchmarks (OFFLINE=1: install nothing)
	@bash .ci/dependencies test

build: deps ## Build needletail and needletailctl in release mode, into .build/release
	$(BUILD_RELEASE) --target Shipped

static: deps ## Build needletail, needletailctl and needletail-bench with the Swift runtime linked in
	$(BUILD_RELEASE) $(STATIC) --target Shipped
	$(BUILD_RELEASE) $(STATIC) --product needletail-bench

install: ## Install the binaries of `make static`, a systemd unit, man pages, completions and alert rules (PREFIX=/usr/local)
	packaging/install .build-static/release $(PREFIX) $(DESTDIR)

lib: ## Build the C library, its header and its pkg-config file in .build-lib
	@.ci/requirements swift
	$(BUILD_RELEASE) --product NeedletailC
	packaging/lib $(PRODUCTS) $(LIB)

install-lib: ## Install the files of `make lib` (PREFIX=/usr/local)
	packaging/install-lib $(LIB) $(PREFIX) $(DESTDIR)

deb: static ## Build a Debian package in .build-static
	@bash .ci/dependencies deb
	packaging/deb .build-static/release .build-static

image: $(if $(PROGRAMS),,static) ## Build a container image as .build-image/needletail.tar, and test it under runc (PROGRAMS=dir skips the build)
	@bash .ci/dependencies image
	packaging/image $(or $(PROGRAMS),.build-static/release) $(IMAGE)
	packaging/check-image $(IMAGE)

# $(call make-wheel,LIB_DIR,WORK_DIR,DIST_DIR)
define make-wheel
@bash .ci/dependencies wheel
rm -rf $(2)/wheel $(3)/needletail-*.whl
NEEDLETAIL_LIB=$(1) CFLAGS="-Werror $$CFLAGS" $(PYTHON) -m pip wheel --quiet --no-index --wheel-dir $(2)/wheel .
$(PYTHON) -m auditwheel repair --wheel-dir $(3) $(2)/wheel/*.whl
endef
# $(call install-wheel,DIST_DIR,SITE_DIR)
install-wheel = rm -rf $(2) && $(PYTHON) -m pip install --quiet --no-index --root-user-action=ignore --target $(2) $(1)/needletail-*.whl

wheel: ALSO_REQUIRED = $(if $(NEEDLETAIL_LIB),,swift)
wheel: deps-python $(if $(NEEDLETAIL_LIB),,lib) ## Build the Python wheel in dist (NEEDLETAIL_LIB=dir: use the library in it)
	$(call make-wheel,$(or $(NEEDLETAIL_LIB),.build-lib),.build-python,dist)

serve: build ## Build and run the server on ./default.needletail (DATA=dir, SERVE="more flags")
	$(PRODUCTS)/needletail --data-dir $(DATA) $(SERVE)

cluster: build ## Build and run a three-member test cluster in this terminal (SERVE="--members 5")
	$(PRODUCTS)/needletail cluster $(SERVE)

quick: ## Build in debug mode and run the fast unit tests; installs nothing (FILTER=regex: other suites and tests)
	@.ci/requirements swift test-libraries python=3.10
	$(SWIFT_BUILD) --scratch-path .build-quick --build-tests
	.ci/unit-tests .build-quick/debug --filter '$(or $(FILTER),$(QUICK))'

# Debian packages are installed before the stages start, because sudo may need the terminal.
test: ## Run the tests for every commit: unit tests, C, Python, released data and one end-to-end test of each feature (PARTS="names": only those)
	@[ -n "$(PARTS)" ] || echo "make test: about 20 minutes on two cores from a clean clone, most of them for the build. Logs: .build-logs"
	@$(prepare-tests)
	@TEST_TIER=$(if $(SELECTED),all,short) .ci/stages --only '$(PARTS)' --jobs 3 $@ build-tests deps-basic build-test-lib:build-tests,deps-basic \
	  test-unit:build-tests,deps-basic test-smoke:build-test-lib test-lib:build-test-lib test-python:build-test-lib \
	  test-released-data:build-test-lib

# test-speed runs alone: on a busy machine, work that timers trigger adds to each request's count.
test-full: ## Run the longer tests that .ci/run adds to `make test` (PARTS="names": only those)
	@[ -n "$(PARTS)" ] || echo "make test-full: about 30 minutes on two cores after \`make test\`. Logs: .build-logs"
	@$(MAKE) --no-print-directory deps-test
	@$(if $(SELECTED),,TEST_TIER=long MARKS='not smoke') .ci/stages --only '$(PARTS)' --jobs 2 $@ \
	  build-tests build build-released lib:build test-unit:build-tests \
	  build-test-lib:build-tests test-swift-api:build-tests test-fuzzers:build-tests test-shipped-lib:lib \
	  test-mixed-python:build-released,build-test-lib test-python:build-test-lib test-released-manual:build-test-lib,test-swift-api \
	  test-end-to-end:build-released,build-test-lib,test-unit,test-shipped-lib,test-swift-api,test-fuzzers,test-mixed-python \
	  test-speed:test-end-to-end,test-python,test-released-manual

test-repeat: build-tests $(if $(KEYWORDS),deps-test build) ## Run tests 20 times with fresh seeds on a busy core (FILTER=regex: Swift tests; KEYWORDS=expression: end-to-end tests; TIMES=n)
	$(if $(FILTER)$(KEYWORDS),,$(error choose the tests with FILTER=regex or KEYWORDS=expression))
	$(if $(FILTER),.ci/repeat --times $(TIMES) $(UNIT_TESTS) --filter '$(FILTER)')
	$(if $(KEYWORDS),.ci/repeat --times $(TIMES) $(END_TO_END) -k '$(KEYWORDS)' --programs=$(PRODUCTS) --tools=$(TESTED))

# The default of JOBS is for pytest. The search has one process for each CPU.
search: build-tests ## Run the simulations with fresh seeds for ten minutes (MINUTES=n; JOBS=n: CPUs; NEEDLETAIL_SEED=n repeats a run)
	.ci/search .build-test --minutes $(MINUTES) $(if $(filter file,$(origin JOBS)),,--jobs $(JOBS))

test-speed: deps-test build lib ## Check the instructions, allocations and locks per request, and the costs of the engine's calls
	$(BUILD_RELEASE) --target NeedletailTables
	Tests/Embedding/SharedStores/run $(PRODUCTS)
	perf/count-reads --products $(PRODUCTS)
	perf/count-writes --lib $(LIB)
	perf/count-calls --server $(PRODUCTS)/needletail

build-bench: build ## Build needletail-bench too
	$(BUILD_RELEASE) --product needletail-bench

bench: deps-test build-bench ## Compare the servers' read performance, in up to 15 minutes; writes to .build-bench (MATRIX=name: another matrix)
	perf/bench

figures: ## Measure the published figures, as root and in about an hour, and rewrite README and docs (ONLY=name,name; AGAIN=1; PROGRAMS=dir; ETCD=file; ROCKSDB=dir)
	SWIFT='$(SWIFT)' perf/figures $(if $(ONLY),--only '$(ONLY)') $(if $(AGAIN),--again) \
		$(if $(PROGRAMS),--programs '$(PROGRAMS)') $(if $(ETCD),--etcd '$(ETCD)') $(if $(ROCKSDB),--rocksdb '$(ROCKSDB)')

check: lint build ## Check style, generated files and published figures, and build
	@bash .ci/dependencies proto
	python3 .ci/messages --check
	perf/figures --check

lint: lint-swift lint-python ## Check Swift style, Python errors and types, the layering of imports, and the member core's rules
	.ci/imports
	.ci/core

lint-swift:
	$(SWIFT) format lint -s -p -r $(SOURCES)

lint-python: deps-python
	$(PYTHON) -m ruff check
	.ci/mypy

docs: deps ## Generate the API reference of the Swift libraries as HTML in .build/docs
	$(SWIFT_BUILD) --target NeedletailSnapshot
	$(SWIFT_BUILD) --target NeedletailTables
	$(SWIFT_BUILD) --target NeedletailClient
	$(SWIFT_BUILD) --target NeedletailLocal
	.ci/docs .build/debug .build/docs

generate: deps-python ## Regenerate the messages from proto/, build, and regenerate the page of server flags
	@bash .ci/dependencies proto
	python3 .ci/messages
	$(MAKE) --no-print-directory build
	python3 packaging/pages --flags $(PRODUCTS)/needletail > docs/reference/server-flags.md

include .ci/test-parts.mk .ci/release-check.mk
