# One command per purpose; `make` alone lists them.
SWIFT    ?= swift
# Tests/Released/makers stays as it was.
SOURCES   = Package.swift Plugins Sources $(filter-out Tests/Released,$(wildcard Tests/*)) Tests/Released/consumer Benchmarks \
            Fuzz/Package.swift Fuzz/Sources
PRODUCTS  = .build/release
# With Swift's runtime in them, the programs run where no Swift is. A folder of its own: the flag compiles everything anew.
STATIC    = --scratch-path .build-static -c release --static-swift-stdlib
# Tests run optimised, in a build folder of their own: -enable-testing would replace the product's objects.
# An optimised build omits `assert` unless -assert-config says otherwise.
TESTFLAGS = -c release -Xswiftc -enable-testing -Xswiftc -assert-config -Xswiftc Debug
TESTBUILD = --scratch-path .build-test $(TESTFLAGS)
# The suites of `make quick`, and two simulator seeds. Each must be fast in a debug build.
QUICK_SERVER = AuthRecovery|Command|Core|EtcdFault|ForcedCluster|Identity|LogCare|Member|NativeFrontend|Read[A-Za-z]+|Stop|User|V2
QUICK     = ThreadsTests|ConformanceTests|needletailTests|RaftNodeTests|twoSeedsHold|ServerTests\.($(QUICK_SERVER))Tests
# Optimised, with assertions: unoptimised and sanitized the tests would take hours. Leaks are looked for in the engine's tests of
# damage and errors alone: tests that crash logs and servers drop them without closing them.
SANITIZED = $(TESTFLAGS)
LEAKS     = ASAN_OPTIONS=detect_leaks=1 LSAN_OPTIONS=suppressions=$(CURDIR)/.ci/lsan-suppressions
LEAKFREE  = (Embedding|Corruption|ErrorInjection|Scrub|VerifiedRead|Folio|Shrink)Tests
TSAN      = TSAN_OPTIONS=suppressions=$(CURDIR)/.ci/tsan-suppressions
# The others have one thread; some of them would take an hour.
THREADED  = (ServerTests|ClientTests|TransportTests|WALTests|SnapshotTests|MVCCTests)\.|ReclaimTests|ScrubTests|CursorTests|ReadAheadTests|SharedCheckpointTests|ManyReadersTests
SOAK_CYCLES ?= 200
# Members killed and cut off, of three and of five.
SOAK_CLUSTER_CYCLES ?= 300
# Readers and writers of a shared file.
SOAK_KILLS ?= 10000
# Python with the packages of Tests/EndToEnd/requirements.txt.
PYTHON    = .venv-test/bin/python
# pytest workers. Cluster tests mostly wait, so there are more workers than two cores could keep busy.
JOBS     ?= 4
FUZZ_SECONDS ?= 60
# Each is a program of Fuzz/Package.swift.
FUZZED ?= \
  fuzz-client \
  fuzz-database \
  fuzz-frontends \
  fuzz-grpc \
  fuzz-log \
  fuzz-snapshot \
  fuzz-step \
  fuzz-tls \
  fuzz-tokens \
  fuzz-words
SOAK_IMAGES ?= 100000
SOAK_TALLY ?=
MUTANTS  ?=
SCRIPTS  ?=
DATA     ?= ./default.needletail
SERVE    ?=
PREFIX   ?= /usr/local
DESTDIR  ?=
LIB      ?= .build-lib
IMAGE    ?= .build-image/needletail.tar
# Where `make deps-kubernetes` installs kube-apiserver and kubeadm.
KUBERNETES = $(CURDIR)/.build-kubernetes

# Without a seed that it is given, `make soak` takes a fresh one; all others take the same ones each time.
FRESH    := $(or $(NEEDLETAIL_SEED),$(shell od -An -N4 -tu4 /dev/urandom | tr -d ' '))

# Python's sets in the same order each time.
export PYTHONHASHSEED = 0

# A shell starts background jobs with SIGINT and SIGQUIT ignored, and child processes inherit that. Tests send these signals, so
# every recipe restores them. The option needs coreutils 8.31; a build must also work without it.
ifeq ($(shell env --default-signal=INT,QUIT echo supported 2>/dev/null),supported)
SHELL := /usr/bin/env --default-signal=INT,QUIT /bin/sh
endif

.PHONY: help deps deps-python deps-test build build-tests build-released static install deb serve cluster quick test test-unit \
        test-released test-end-to-end list-end-to-end test-speed build-bench bench figures check lint docs messages sanitize soak soak-crowd mutants fuzz \
        server-flags deps-kubernetes image lib install-lib test-lib

help: ## Show this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-17s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

deps: ## Install the missing Debian packages that the build needs
	@bash .ci/dependencies build

deps-python:
	@bash .ci/dependencies python
	@bash .ci/test-venv

deps-test: deps deps-python ## Install the test and benchmark tools; starts no service (OFFLINE=1: install nothing)
	@bash .ci/dependencies test

deps-kubernetes: ## Install kube-apiserver and kubeadm with micromamba, unless KUBE_BIN or PATH has them
	@.ci/kubernetes $(KUBERNETES)

build: deps ## Build needletail and needletailctl in release mode, into .build/release
	$(SWIFT) build -c release --product needletail
	$(SWIFT) build -c release --product needletailctl

# Builds the unit tests and all four binaries. Building a single product in this directory would recompile every module.
build-tests: deps-test
	$(SWIFT) build $(TESTBUILD) --build-tests

build-released: deps-test
	.ci/previous-release .build-released

static: deps ## Build needletail, needletailctl and needletail-bench with the Swift runtime linked in
	$(SWIFT) build $(STATIC) --product needletail
	$(SWIFT) build $(STATIC) --product needletailctl
	$(SWIFT) build $(STATIC) --product needletail-bench

install: ## Install the binaries of `make static`, a systemd unit, man pages and completions (PREFIX=/usr/local)
	packaging/install .build-static/release $(PREFIX) $(DESTDIR)

lib: ## Build the C library, its header and its pkg-config file in .build-lib
	$(SWIFT) build -c release --product NeedletailC
	packaging/lib $(PRODUCTS) $(LIB)

install-lib: ## Install the files of `make lib` (PREFIX=/usr/local)
	packaging/install-lib $(LIB) $(PREFIX) $(DESTDIR)

deb: static ## Build a Debian package in .build-static
	packaging/deb .build-static/release .build-static

image: $(if $(PROGRAMS),,static) ## Build a container image as .build-image/needletail.tar, and test it under runc (PROGRAMS=dir skips the build)
	@bash .ci/dependencies image
	packaging/image $(or $(PROGRAMS),.build-static/release) $(IMAGE)
	packaging/check-image $(IMAGE)

.PHONY: wheel install-test-wheel test-python
wheel: $(if $(NEEDLETAIL_LIB),,lib) deps-python ## Build the Python wheel in dist (NEEDLETAIL_LIB=dir: use the library in it)
	@bash .ci/dependencies wheel
	rm -rf .build-python/wheel dist/needletail-*.whl
	NEEDLETAIL_LIB=$(or $(NEEDLETAIL_LIB),.build-lib) CFLAGS="-Werror $$CFLAGS" \
	  $(PYTHON) -m pip wheel --quiet --no-index --wheel-dir .build-python/wheel .
	$(PYTHON) -m auditwheel repair --wheel-dir dist .build-python/wheel/*.whl

# For the tests and for perf/python-reads.
install-test-wheel: wheel
	rm -rf .build-python/site
	$(PYTHON) -m pip install --quiet --no-index --root-user-action=ignore --target .build-python/site dist/needletail-*.whl

serve: build ## Build and run the server on ./default.needletail (DATA=dir, SERVE="more flags")
	$(PRODUCTS)/needletail --data-dir $(DATA) $(SERVE)

cluster: build ## Build and run a three-member test cluster in this terminal (SERVE="--members 5")
	$(PRODUCTS)/needletail cluster $(SERVE)

quick: ## Build in debug mode and run the fast unit tests; installs nothing (FILTER=regex: other suites and tests)
	$(SWIFT) build --scratch-path .build-quick --build-tests
	bash .ci/unit-tests $(SWIFT) test --scratch-path .build-quick --skip-build --filter '$(or $(FILTER),$(QUICK))'

test: test-unit test-lib test-released test-python test-end-to-end test-speed ## Run all tests that a change must pass: each test- target below

test-unit: build-tests ## Run the Swift tests, optimised and with assertions (FILTER=regex: only matching tests)
	bash .ci/unit-tests $(SWIFT) test $(TESTBUILD) --skip-build --no-parallel $(if $(FILTER),--filter '$(FILTER)')

test-lib: deps-test lib ## Test the C library under sanitizers, and with reader and writer processes that are stopped and killed
	Tests/C/run $(LIB)

# All four programs in one folder, and a user's program, which is built unoptimised as users do while they write it.
test-released: build build-tests ## Test compatibility with the data, interfaces and Swift API of releases 0.1.0 and 0.2.0
	mkdir -p .build-test/programs
	ln -sf $(CURDIR)/$(PRODUCTS)/needletail $(CURDIR)/$(PRODUCTS)/needletailctl \
	  $(CURDIR)/.build-test/release/needletail-bench $(CURDIR)/.build-test/release/needletail-sim .build-test/programs
	Tests/Released/check-data.sh .build-test/programs
	Tests/Released/check-face.sh .build-test/programs
	Tests/Released/consumer/run.sh . .build-consumer
	Tests/Embedding/run.sh .build-consumer
	.ci/docs .build-consumer/debug .build-consumer/docs
	Tests/Released/0.2.0/check.py .build-test/programs
	.ci/api .build-consumer/debug

# The previous release takes minutes to build, and only these tests run it.
test-end-to-end: $(if $(SCRIPTS),$(if $(filter safety test_mixed_versions test_old_directories test_shared_files,$(SCRIPTS)),build-released),build-released)
test-end-to-end: $(if $(SCRIPTS),$(if $(filter safety test_shared_files,$(SCRIPTS)),lib),lib)
test-end-to-end: build build-tests ## Run the end-to-end tests with pytest (SCRIPTS="names": only those tests; JOBS=n: workers)
	$(PYTHON) -m pytest Tests/EndToEnd -v --numprocesses=$(JOBS) --programs=$(PRODUCTS) --tools=.build-test/release \
	  --scripts='$(SCRIPTS)'

test-python: install-test-wheel ## Test the Python wheel, also with py-lmdb's own tests
	PYTHONPATH=$(CURDIR)/.build-python/site PYTHONMALLOC=debug $(PYTHON) -m pytest python/tests

list-end-to-end: deps-python ## List the names that SCRIPTS accepts
	@$(PYTHON) -m pytest --list

test-speed: deps-test build ## Check the instructions, allocations and locks per request against perf/thresholds.json
	perf/count-calls --server $(PRODUCTS)/needletail

build-bench: build ## Build needletail-bench too
	$(SWIFT) build -c release --product needletail-bench

bench: deps-test build-bench ## Compare the servers' read performance, in up to 15 minutes; writes to .build-bench (MATRIX=name: another matrix)
	perf/bench

figures soak: export PATH := $(PATH):$(KUBERNETES)/bin
figures: export LD_LIBRARY_PATH := $(abspath $(LIB))$(if $(LD_LIBRARY_PATH),:$(LD_LIBRARY_PATH))
figures: ## Measure the published figures and rewrite them in README and docs (ONLY=name,name; PROGRAMS=dir skips the build)
	SWIFT='$(SWIFT)' perf/figures $(if $(ONLY),--only '$(ONLY)') $(if $(PROGRAMS),--programs '$(PROGRAMS)')

check: deps-test lint build ## Check style, generated files and published figures, and build
	python3 .ci/messages --check
	perf/figures --check

lint: deps-python ## Check Swift style, Python errors and types, the layering of imports, and the member core's rules
	$(SWIFT) format lint -s -p -r $(SOURCES)
	.ci/ruff check
	.ci/mypy
	.ci/imports
	.ci/core

docs: deps ## Generate the API reference of the three libraries as HTML in .build/docs
	$(SWIFT) build --target NeedletailSnapshot
	$(SWIFT) build --target NeedletailClient
	.ci/docs .build/debug .build/docs

messages: deps-test ## Regenerate Sources/Messages/Generated after a change in proto/
	python3 .ci/messages

server-flags: $(if $(PROGRAMS),,build) ## Regenerate docs/reference/server-flags.md from the server's help (PROGRAMS=dir skips the build)
	python3 packaging/pages --flags $(or $(PROGRAMS),$(PRODUCTS))/needletail > docs/reference/server-flags.md

sanitize: deps-test ## Run the Swift tests under the address sanitizer, and the concurrent ones under the thread sanitizer
	$(SWIFT) build --sanitize=address --scratch-path .build-asan $(SANITIZED) --build-tests
	ASAN_OPTIONS=detect_leaks=0 bash .ci/unit-tests $(SWIFT) test --sanitize=address --scratch-path .build-asan $(SANITIZED) --skip-build --no-parallel
	$(LEAKS) bash .ci/unit-tests $(SWIFT) test --sanitize=address --scratch-path .build-asan $(SANITIZED) --skip-build --no-parallel \
	  --filter 'BackendTests\.$(LEAKFREE)'
	$(SWIFT) build --sanitize=thread --scratch-path .build-tsan $(SANITIZED) --build-tests
	$(TSAN) bash .ci/unit-tests $(SWIFT) test --sanitize=thread --scratch-path .build-tsan $(SANITIZED) --skip-build \
	  --no-parallel --filter '$(THREADED)'
	NEEDLETAIL_SECONDS=60 $(TSAN) bash .ci/unit-tests $(SWIFT) test --sanitize=thread --scratch-path .build-tsan $(SANITIZED) \
	  --skip-build --no-parallel --filter 'readersBesideAWriter|besideAWriter'

# More seeds and operations for the tests that take them, then the real programs. A failing line names its own seed, which repeats
# that one test.
soak: export NEEDLETAIL_SEED = $(FRESH)
soak: deps-kubernetes build build-tests lib ## Run the long randomized tests (NEEDLETAIL_SEED=n repeats a run; sizes: SOAK_IMAGES, SOAK_CYCLES, SOAK_CLUSTER_CYCLES, SOAK_KILLS; SOAK_TALLY=file counts kills)
	@echo "soak: NEEDLETAIL_SEED=$(FRESH) make soak repeats this"
	@bash .ci/dependencies cross
	Tests/Shims/run.sh
	NEEDLETAIL_SEEDS=10 NEEDLETAIL_OPS=100000 NEEDLETAIL_SECONDS=60 \
	  bash .ci/unit-tests $(SWIFT) test $(TESTBUILD) --skip-build --no-parallel
	NEEDLETAIL_KILLS=$(SOAK_KILLS) NEEDLETAIL_EVERY_STEP=1 Tests/C/run $(LIB)
	Tests/Embedding/package.sh $(PRODUCTS)
	$(PYTHON) -m pytest --noconftest -m soak python/tests/test_installation.py
	$(MAKE) static
	packaging/check .build-static/release
	$(MAKE) image PROGRAMS=.build-static/release
	NEEDLETAIL_SEEDS=50 bash .ci/unit-tests $(SWIFT) test $(TESTBUILD) --skip-build --no-parallel --filter randomClusters
	NEEDLETAIL_OPS=2000000 bash .ci/unit-tests $(SWIFT) test $(TESTBUILD) --skip-build --no-parallel --filter MVCCTests.ModelTests
	NEEDLETAIL_IMAGES=$(SOAK_IMAGES) bash .ci/unit-tests $(SWIFT) test $(TESTBUILD) --skip-build --no-parallel --filter CrashTests/soak
	python3 Tests/EndToEnd/kill.py --programs $(PRODUCTS) --cycles 20
	python3 Tests/EndToEnd/kill.py --programs $(PRODUCTS) --cycles $(SOAK_CYCLES) --alarms 20 --records 2000 --seconds 0.25 \
	  --quiet $(if $(SOAK_TALLY),--tally $(SOAK_TALLY))
	python3 Tests/EndToEnd/cluster.py --programs $(PRODUCTS) --cycles $(SOAK_CLUSTER_CYCLES) --every 10
	python3 Tests/EndToEnd/cluster.py --programs $(PRODUCTS) --cycles $(SOAK_CLUSTER_CYCLES) --every 10 --members 5
	python3 Tests/EndToEnd/cluster.py --programs $(PRODUCTS) --cycles 1000 --kills --election 0.2 --seconds 0.3
	python3 Tests/EndToEnd/catchup.py --programs $(PRODUCTS) --joiner 2048
	for more in "" --leases --hosts "--hosts --leases"; do python3 Tests/EndToEnd/linear.py --programs $(PRODUCTS) \
	  --sim .build-test/release/needletail-sim --seconds 300 --members 3 --disks $$more || exit 1; done
	python3 Tests/EndToEnd/recovery.py --programs $(PRODUCTS) --kills 100
	.build-test/release/needletail-sim run --seeds 10000 --from $(FRESH)
	.build-test/release/needletail-sim run --seeds 50000 --from $(FRESH) --seconds 1
	.build-test/release/needletail-sim run --seeds 300 --from $(FRESH) --seconds 10
	.build-test/release/needletail-sim run --seeds 10 --from $(FRESH) --seconds 180
	$(MAKE) fuzz FUZZ_SECONDS=300
	for clients in 4 8 16; do NEEDLETAIL_SEED=$$(($(FRESH) + clients)) python3 Tests/EndToEnd/linear.py --programs $(PRODUCTS) \
	  --sim .build-test/release/needletail-sim --seconds 100 --life 12 --clients $$clients || exit 1; done
	$(PYTHON) Tests/EndToEnd/quota.py --server $(PRODUCTS)/needletail --all
	python3 Tests/EndToEnd/lostfiles.py --programs $(PRODUCTS) --stride 1
	for round in 1 2 3 4 5; do NEEDLETAIL_SEED=$$(($(FRESH) + round)) python3 Tests/EndToEnd/badinput.py --programs $(PRODUCTS) || exit 1; done
	$(PYTHON) Tests/EndToEnd/differential.py --server $(PRODUCTS)/needletail --requests 1000000
	$(PYTHON) Tests/EndToEnd/differential.py --server $(PRODUCTS)/needletail --requests 300000 --peer pip
	$(PYTHON) Tests/EndToEnd/differential.py --server $(PRODUCTS)/needletail --requests 100000 --profile users
	$(PYTHON) Tests/EndToEnd/kubernetes.py --server $(PRODUCTS)/needletail --objects 100000 --operations 20000 --disk
	$(PYTHON) Tests/EndToEnd/abuse.py --server $(PRODUCTS)/needletail --seconds 10
	$(PYTHON) -m pytest Tests/EndToEnd -m soak -v --capture=no --programs=$(PRODUCTS) --tools=.build-test/release

soak-crowd: deps-test build ## Check a normal client's latency during ten minutes of greedy, slow and broken clients
	python3 Tests/EndToEnd/crowd.py --programs $(PRODUCTS) --seconds 600 --scale 1 --judge

# --build-tests makes the programs, too; a build of one product besides would compile every module a second time.
mutants: deps ## Run the tests and the simulator against each seeded bug, and report which detect it (MUTANTS="names": only those)
	$(SWIFT) build --build-tests --traits default,Mutants --scratch-path .build-mutants $(TESTFLAGS)
	.ci/mutants .build-mutants $(MUTANTS)

# A package of its own (Fuzz/Package.swift says why), with the address sanitizer. What is found lands in .build-fuzz.
fuzz: deps ## Run each libFuzzer target for FUZZ_SECONDS (FUZZED="names": only those targets)
	FUZZER_RUNTIME=$$(find $$(dirname $$(dirname $$(readlink -f $$(command -v $(SWIFT))))) -name \
	  'libclang_rt.fuzzer_no_main-*.a' | head -1) \
	  $(SWIFT) build --package-path Fuzz --scratch-path .build-fuzz -c release --sanitize=address
	for target in $(FUZZED); do mkdir -p .build-fuzz/corpus-$$target; \
	  ASAN_OPTIONS=detect_leaks=0 .build-fuzz/release/$$target -max_total_time=$(FUZZ_SECONDS) -rss_limit_mb=1024 \
	    -timeout=10 -max_len=4096 -print_final_stats=1 -artifact_prefix=.build-fuzz/ .build-fuzz/corpus-$$target \
	    || exit 1; done
