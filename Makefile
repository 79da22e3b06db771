# One command per purpose; `make` alone lists the common ones, and `make help-all` every one with a ## comment.
SWIFT    ?= swift
SWIFT_BUILD = $(SWIFT) build $$(.ci/requirements --flags)
# `swift build -c release`, with flags and a CPU priority for each module.
BUILD_RELEASE = .ci/swift-build
# The programs in Tests/Released stay as they were.
SOURCES   = Package.swift Plugins Sources $(filter-out Tests/Released,$(wildcard Tests/*)) Benchmarks Fuzz/Sources perf/count-reads.swift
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
TIMES    ?= 20
MINUTES  ?= 10
DATA     ?= ./default.needletail
SERVE    ?=
PREFIX   ?= /usr/local
DESTDIR  ?=
LIB      ?= .build-lib
IMAGE    ?= .build-image/needletail.tar
# Where `make deps-kubernetes` installs kube-apiserver and kubeadm.
KUBERNETES = $(CURDIR)/.build-kubernetes

# Python's sets in the same order each time.
export PYTHONHASHSEED = 0
# Container images often set this. Every pytest worker and script would then compile the same modules again.
unexport PYTHONDONTWRITEBYTECODE

# A shell starts background jobs with SIGINT and SIGQUIT ignored, and child processes inherit that. Tests send these signals, so
# every recipe restores them. The option needs coreutils 8.31; a build must also work without it.
ifeq ($(shell env --default-signal=INT,QUIT echo supported 2>/dev/null),supported)
SHELL := /usr/bin/env --default-signal=INT,QUIT /bin/sh
endif

.PHONY: help help-all deps deps-python deps-basic deps-test deps-kubernetes build build-bench static install deb image lib install-lib \
        wheel install-test-wheel serve cluster quick test test-full build-tests build-test-lib build-released test-unit test-lib test-python \
        test-smoke test-released test-released-data test-swift-api test-fuzzers test-shipped-lib test-end-to-end \
        test-released-manual test-mixed-python test-repeat search list-end-to-end test-speed bench figures check lint lint-swift lint-python docs messages server-flags

# $(call describe,HEADING,REGEX) prints the matching targets with their comments, in the order of their definitions.
describe = awk -F ':.*\#\# ' 'BEGIN { print "$(1)" } /^($(2)):.*\#\# / { printf "  make %-18s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

help: ## List the common targets
	@$(call describe,Build and run,deps|build|serve|cluster|bench)
	@$(call describe,\nTest,quick|test|test-full|test-repeat|search|check)
	@$(call describe,\nInstall and package,static|install|lib|install-lib|deb|image|wheel)
	@$(call describe,\nMore,help-all)

help-all: ## List all targets, including single test stages, release checks and code generators
	@$(call describe,All targets,[a-z-]+)

deps: ## Install the missing Debian packages that the build needs, and check their versions
	@bash .ci/dependencies build
	@.ci/requirements swift libraries

deps-python:
	@bash .ci/dependencies python
	@.ci/requirements $(ALSO_REQUIRED) python
	@bash .ci/test-venv

prepare-tests = bash .ci/dependencies build && bash .ci/dependencies basic && .ci/requirements swift test-libraries python

deps-basic: ## Install what `make test` needs; starts no service (OFFLINE=1: install nothing)
	@$(prepare-tests)
	@bash .ci/test-venv

deps-test: deps-basic ## Install the tools of all other tests and of the benchmarks too
	@bash .ci/dependencies test

deps-kubernetes: ## Install kube-apiserver and kubeadm with micromamba, unless KUBE_BIN or PATH has them
	@.ci/kubernetes $(KUBERNETES)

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

# For the tests and for perf/python-reads.
install-test-wheel: wheel
	$(call install-wheel,dist,.build-python/site)

serve: build ## Build and run the server on ./default.needletail (DATA=dir, SERVE="more flags")
	$(PRODUCTS)/needletail --data-dir $(DATA) $(SERVE)

cluster: build ## Build and run a three-member test cluster in this terminal (SERVE="--members 5")
	$(PRODUCTS)/needletail cluster $(SERVE)

quick: ## Build in debug mode and run the fast unit tests; installs nothing (FILTER=regex: other suites and tests)
	@.ci/requirements swift test-libraries python=3.10
	$(SWIFT_BUILD) --scratch-path .build-quick --build-tests
	.ci/unit-tests .build-quick/debug --filter '$(or $(FILTER),$(QUICK))'

# Debian packages are installed before the stages start, because sudo may need the terminal.
test: ## Run the tests for every commit: unit tests, C, Python, released data and one end-to-end test of each feature
	@echo "make test: about 12 minutes on two cores from a clean clone, most of them for the build. Logs: .build-logs"
	@$(prepare-tests)
	@TEST_TIER=short .ci/stages --jobs 3 $@ build-tests deps-basic build-test-lib:build-tests,deps-basic \
	  test-unit:build-tests,deps-basic test-smoke:build-test-lib test-lib:build-test-lib test-python:build-test-lib \
	  test-released-data:build-test-lib

# test-speed runs alone: on a busy machine, work that timers trigger adds to each request's count.
test-full: ## Run the tests that .ci/run adds to `make test`: long unit tests, other end-to-end tests, examples, mixed versions and instruction counts
	@echo "make test-full: about 30 minutes on two cores after \`make test\`. Logs: .build-logs"
	@$(MAKE) --no-print-directory deps-test
	@TEST_TIER=long MARKS='not smoke' .ci/stages --jobs 2 $@ \
	  build-tests build build-released lib:build test-unit:build-tests \
	  build-test-lib:build-tests test-swift-api:build-tests test-fuzzers:build-tests test-shipped-lib:lib \
	  test-mixed-python:build-released,build-test-lib test-python:build-test-lib test-released-manual:build-test-lib,test-swift-api \
	  test-end-to-end:build-released,build-test-lib,test-unit,test-shipped-lib,test-swift-api,test-fuzzers,test-mixed-python \
	  test-speed:test-end-to-end,test-python,test-released-manual

# Builds the unit tests and all four binaries. Building a single product in this directory would recompile every module.
# The mutants are compiled in, and are off unless NEEDLETAIL_MUTANT names one.
build-tests: deps
	$(BUILD_TESTS) --scratch-path .build-test --traits default,Mutants

# The C library and the wheel, with assertions.
build-test-lib: deps-basic build-tests
	packaging/lib $(TESTED) .build-test/lib
	$(call make-wheel,.build-test/lib,.build-test/python,.build-test/python/dist)
	$(call install-wheel,.build-test/python/dist,.build-test/python/site)

build-released: deps-basic
	.ci/previous-release

test-unit: deps-basic build-tests ## Run the Swift tests, with assertions (FILTER=regex: only matching tests)
	$(UNIT_TESTS) --tier $(TEST_TIER) --filter '$(FILTER)' --skip '$(SKIP)'

test-lib: build-test-lib ## Test the C library under sanitizers, and with reader and writer processes that are stopped and killed
	Tests/C/run .build-test/lib

# $(call test-wheel,DIST_DIR,SITE_DIR)
test-wheel = NEEDLETAIL_DIST=$(CURDIR)/$(1) PYTHONPATH=$(CURDIR)/$(2) PYTHONMALLOC=debug $(PYTHON) -m pytest python/tests --durations=10

python-tier-short = $() and not long
python-tier-long  = $() and long
test-python: build-test-lib ## Test the Python wheel, also with py-lmdb's own tests (KEYWORDS=expression: pytest's -k)
	$(call test-wheel,.build-test/python/dist,.build-test/python/site) -k '$(KEYWORDS)' \
	  -m 'not soak and not mixed$(python-tier-$(TEST_TIER))'

test-mixed-python: build-released build-test-lib ## Test that Python processes of this release and of the previous one exclude each other
	PYTHONPATH=.build-test/python/site $(PYTHON) -m pytest -m mixed python/tests/test_previous_release.py --durations=5

test-shipped-lib: deps-basic lib ## Test the C library as it is shipped, without assertions
	Tests/C/run $(LIB)

test-smoke: deps-basic build-tests build-test-lib ## Run one end-to-end test of each feature
	$(END_TO_END) -m smoke --numprocesses=2 --programs=$(TESTED) --tools=$(TESTED)

test-released: test-released-data test-swift-api test-released-manual ## Test the data of every release, and the manual of the previous one: the next three targets

test-released-data: build-test-lib ## Open the data of every release
	Tests/Released/check-data.sh $(TESTED)
	Tests/Released/0.2.0/check.py $(TESTED)
	PYTHONPATH=.build-test/python/site $(PYTHON) Tests/Released/0.3.0/check.py $(TESTED) .build-test/lib
	PYTHONPATH=.build-test/python/site $(PYTHON) Tests/Released/0.4.0/check.py $(TESTED) .build-test/lib
	PYTHONPATH=.build-test/python/site $(PYTHON) Tests/Released/0.5.0/check.py $(TESTED) .build-test/lib
	PYTHONPATH=.build-test/python/site $(PYTHON) Tests/Released/0.6.0/check.py $(TESTED) .build-test/lib
	PYTHONPATH=.build-test/python/site $(PYTHON) Tests/Released/0.7.0/check.py $(TESTED)

test-swift-api: deps-basic build-tests ## Build the API reference, and build and run programs that use the Swift libraries
	.ci/docs $(TESTED) .build-test/docs
	Tests/Embedding/run.sh $(TESTED)/needletail .build-embedding
	Tests/Released/check-tables.sh .build-embedding

# Not concurrently with test-swift-api, whose build of the libraries it reuses.
test-released-manual: build-test-lib ## Run the examples of the previous release's manual, and look for its flags and metrics
	PYTHON=$(abspath $(PYTHON)) PYTHONPATH=$(CURDIR)/.build-test/python/site \
	  Tests/Released/0.7.0/check-manual.sh $(TESTED) .build-test/lib .build-embedding

test-fuzzers: deps-basic build-tests ## Compile the fuzz targets, and run each on a few inputs
	Fuzz/build $(TESTED) .build-test/fuzz/needletail-fuzz -Onone
	Fuzz/run .build-test/fuzz/needletail-fuzz .build-test/fuzz --runs 200

# The previous release takes minutes to build, and only these tests run it.
test-end-to-end: $(if $(SCRIPTS),$(if $(filter replica test_start safety test_mixed_versions test_old_directories test_store_format test_conversion test_conversion_python test_shared_files test_locks test_read_leases test_wal_owner,$(SCRIPTS)),build-released),build-released)
test-end-to-end: $(if $(SCRIPTS),$(if $(filter safety test_shared_files test_local_reads test_large_writes test_bench_own_work,$(SCRIPTS)),lib),lib)
test-end-to-end: $(if $(SCRIPTS),$(if $(filter manual safety test_conversion_python test_unsynced_python test_local_reads,$(SCRIPTS)),build-test-lib),build-test-lib)
test-end-to-end: deps-test build build-tests ## Run the end-to-end tests with pytest (SCRIPTS="names": only those tests; JOBS=n: workers)
	$(BUILD_RELEASE) --product swift-client-bench
	$(END_TO_END) -m 'not soak$(if $(MARKS), and $(MARKS))' --numprocesses=$(JOBS) --programs=$(PRODUCTS) \
	  --tools=$(TESTED) --scripts='$(SCRIPTS)'

test-repeat: build-tests $(if $(KEYWORDS),deps-test build) ## Run tests 20 times with fresh seeds on a busy core (FILTER=regex: Swift tests; KEYWORDS=expression: end-to-end tests; TIMES=n)
	$(if $(FILTER)$(KEYWORDS),,$(error choose the tests with FILTER=regex or KEYWORDS=expression))
	$(if $(FILTER),.ci/repeat --times $(TIMES) $(UNIT_TESTS) --filter '$(FILTER)')
	$(if $(KEYWORDS),.ci/repeat --times $(TIMES) $(END_TO_END) -k '$(KEYWORDS)' --programs=$(PRODUCTS) --tools=$(TESTED))

# The default of JOBS is for pytest. The search has one process for each CPU.
search: build-tests ## Run the simulations with fresh seeds for ten minutes (MINUTES=n; JOBS=n: CPUs; NEEDLETAIL_SEED=n repeats a run)
	.ci/search .build-test --minutes $(MINUTES) $(if $(filter file,$(origin JOBS)),,--jobs $(JOBS))

list-end-to-end: deps-python ## List the names that SCRIPTS accepts
	@$(PYTHON) -m pytest --list

test-speed: deps-test build lib ## Check the instructions, allocations and locks per request, and the costs of the engine's calls
	$(BUILD_RELEASE) --target NeedletailTables
	Tests/SharedStores/run $(PRODUCTS)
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

messages: deps-python ## Regenerate Sources/RPC/Messages/Generated after a change in proto/
	@bash .ci/dependencies proto
	python3 .ci/messages

server-flags: $(if $(PROGRAMS),,build) ## Regenerate docs/reference/server-flags.md from the server's help (PROGRAMS=dir skips the build)
	python3 packaging/pages --flags $(or $(PROGRAMS),$(PRODUCTS))/needletail > docs/reference/server-flags.md

include .ci/release-check.mk
