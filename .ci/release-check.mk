# The long checks, included by the Makefile. Tests/README.md says what each part tests.
# Split one that exceeds 45 minutes on two cores.

# Parts run in this order. These come first, because a fix for what they find can change any other part's result.
FIRST_PARTS = soak-simulator soak-linear
SOAK_PARTS = $(FIRST_PARTS) soak-backend soak-modules soak-engine soak-kills soak-cluster soak-etcd soak-end-to-end \
             soak-crowd soak-python soak-replica soak-local-reads
RELEASE_PARTS = $(FIRST_PARTS) mutants sanitize-address fuzz sanitize-thread test-packages test-kernels \
                $(filter-out $(FIRST_PARTS),$(SOAK_PARTS))

MUTANTS      ?=
FUZZ_SECONDS ?= 60
FUZZED       ?=
# Outside the checkout, so that a clean clone continues from earlier runs.
FUZZ_CORPUS  ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/needletail/fuzz-corpus
KERNELS      ?= linux-image-cloud-amd64 linux-image-6.12-cloud-amd64
KUBERNETES    = $(CURDIR)/.build-kubernetes
SOAK_CYCLES  ?= 200
# Members killed and partitioned, of three and of five.
SOAK_CLUSTER_CYCLES ?= 300
# Readers and writers of a shared file.
SOAK_KILLS   ?= 10000
SOAK_IMAGES  ?= 100000
# Simulated clusters of the usual length, and as many short ones. With fewer than 10,000, coverage of the lifecycle is not checked.
SOAK_SEEDS   ?= 10000
SOAK_REPLICA_SEEDS ?= 10000
SOAK_TALLY   ?=

# Without a given seed, the soak tests take a fresh one. All other tests take the same seeds each time.
FRESH := $(or $(NEEDLETAIL_SEED),$(shell od -An -N4 -tu4 /dev/urandom | tr -d ' '))
CPUS  := $(shell nproc)
# Only some tests of the engine look for leaks. Tests that crash logs and servers drop them without closing them.
LEAKFREE = BackendTests\.(Embedding|Corruption|ErrorInjection|Scrub|VerifiedRead|Folio|Shrink|Codec|CompressedTree|Training|TrainingFault|Conversion|OldDamage)Tests
LEAKS    = ASAN_OPTIONS=detect_leaks=1 LSAN_OPTIONS=suppressions=$(CURDIR)/.ci/lsan-suppressions
TSAN     = TSAN_OPTIONS=suppressions=$(CURDIR)/.ci/tsan-suppressions
# The other tests have one thread, and some of them would take an hour.
THREADED = (ServerTests|ClientTests|TransportTests|WALTests|SnapshotTests|MVCCTests)\.|ReclaimTests|ScrubTests|CursorTests|ColdReadTests|SyncIntervalTests|SharedCheckpointTests|ManyReadersTests|PooledReadTests|/checkpointsTakenDuringAnOpenUpdate|/syncDoesNotBlock|/readersBesideAWriterThatTrains|/eightWritersAndTheirReaders|/anOpenWaitsForAConversion|TurnTests|VisibilityTests
SIM      = $(TESTED)/needletail-sim
# These run a script of Tests/EndToEnd on the shipping build, with its assertions on time.
script       = env PYTHONPATH=Tests/EndToEnd $(PYTHON) -m $(1) --programs $(PRODUCTS) --timed
against-etcd = env PYTHONPATH=Tests/EndToEnd $(PYTHON) -m $(1) --server $(PRODUCTS)/needletail --timed

.PHONY: release-check build-asan deps-kubernetes $(RELEASE_PARTS)

release-check: deps-test ## Run the long checks before a release, for hours (PARTS="names": only those)
	@bash .ci/dependencies cross && bash .ci/dependencies image && bash .ci/dependencies guest
	@echo "make release-check: NEEDLETAIL_SEED=$(FRESH) repeats the soak tests. Logs: .build-logs"
	@MAKEFLAGS="$$MAKEFLAGS FRESH=$(FRESH)" .ci/stages --only '$(PARTS)' $@ $(RELEASE_PARTS)

mutants: build-tests ## Run the tests and the simulator against each seeded bug (MUTANTS="names": only those; MUTANTS=--all: full table)
	.ci/mutants .build-test $(MUTANTS)

# One build serves the address sanitizer and the fuzzers, which need its coverage counters, also in the C lookups.
build-asan: deps
	$(BUILD_TESTS) --scratch-path .build-asan --sanitize=address \
	  -Xswiftc -sanitize-coverage=edge,trace-cmp,inline-8bit-counters,pc-table \
	  -Xcc -fsanitize-coverage=edge,trace-cmp,inline-8bit-counters,pc-table

# The default quarantine of 256 MiB would fail the tests that bound resident memory. The simulator's two long tests would approach
# a process's time limit, and its fifty seeds run the same code. The sanitizer aborts if a thread starts at the limit of `ulimit -d`.
sanitize-address: deps-basic build-asan
	ASAN_OPTIONS=detect_leaks=0:quarantine_size_mb=32 .ci/unit-tests .build-asan/release --jobs $(CPUS) \
	  --skip '$(LEAKFREE)|/aSimulatedClusterStaysLinearizableAcrossSeedsThatCoverEveryKindOfFault|/theSimulatorDetectsStaleReads|/noBenchmarkThreadRunsUnlessAllCanStart'
	$(LEAKS) .ci/unit-tests .build-asan/release --jobs $(CPUS) --filter '$(LEAKFREE)'
	Tests/Embedding/sanitize.sh .build-asan/embedding

sanitize-thread: deps-basic
	$(BUILD_TESTS) --scratch-path .build-tsan --sanitize=thread -Xswiftc -DTHREAD_SANITIZER
	$(TSAN) .ci/unit-tests .build-tsan/release --jobs $(CPUS) --filter '$(THREADED)'
	NEEDLETAIL_SECONDS=60 $(TSAN) .ci/unit-tests .build-tsan/release --filter '/readersBesideAWriter|/aBackupTakenDuringConcurrentWrites|/aScrubDuringConcurrentWrites'

fuzz: build-asan ## Run each libFuzzer target for FUZZ_SECONDS; findings are kept in .build-fuzz (FUZZED="names": only those targets; FUZZ_CORPUS=dir)
	Fuzz/build .build-asan/release .build-fuzz/needletail-fuzz -O -sanitize=address -use-ld=lld
	Fuzz/run .build-fuzz/needletail-fuzz .build-fuzz --seconds $(FUZZ_SECONDS) --corpus '$(FUZZ_CORPUS)' --jobs $(CPUS) $(FUZZED)

test-packages: deps-test build install-test-wheel static
	@bash .ci/dependencies cross
	Tests/Embedding/Shims/run.sh
	$(call test-wheel,dist,.build-python/site)
	Tests/Embedding/package.sh $(PRODUCTS)
	$(PYTHON) -m pytest --noconftest -m soak python/tests/test_installation.py
	packaging/check .build-static/release dist/needletail-*.whl
	$(MAKE) image PROGRAMS=.build-static/release

test-kernels: deps-python build-released $(if $(PROGRAMS),,static)
	@bash .ci/dependencies guest
	NEEDLETAIL_KERNELS='$(KERNELS)' NEEDLETAIL_PROGRAMS='$(or $(PROGRAMS),.build-static/release)' $(PYTHON) -m pytest Tests/Guest -v --capture=no

# A failing line names its own seed, which repeats that one test.
$(SOAK_PARTS): export NEEDLETAIL_SEED = $(FRESH)
$(SOAK_PARTS): deps-test build build-tests

SOAK_UNIT_TESTS = NEEDLETAIL_SEEDS=10 NEEDLETAIL_SECONDS=60 $(UNIT_TESTS) --jobs $(CPUS) --seconds 2700

soak-backend:
	NEEDLETAIL_OPS=100000 $(SOAK_UNIT_TESTS) --filter '^BackendTests\.'

# The MVCC model keeps its usual length here. soak-engine has its long runs.
soak-modules:
	$(SOAK_UNIT_TESTS) --skip '^BackendTests\.'
	NEEDLETAIL_TIMED=1 $(UNIT_TESTS) --jobs 1 --filter 'DeadlineTests|DutyTests|CheckerTests.VectorTests'

soak-engine: lib install-test-wheel
	NEEDLETAIL_KILLS=$(SOAK_KILLS) NEEDLETAIL_EVERY_STEP=1 Tests/Embedding/C/run $(LIB)
	NEEDLETAIL_KILLS=$(SOAK_KILLS) PYTHONPATH=.build-python/site $(PYTHON) -m pytest python/tests -k test_kills_
	NEEDLETAIL_OPS=2000000 NEEDLETAIL_IMAGES=$(SOAK_IMAGES) $(UNIT_TESTS) --seconds 2700 --filter 'MVCCTests.ModelTests|CrashTests/everyCrashInALongRandomWorkload'

soak-kills: build-released
	$(call script,storage.kill) --cycles 20
	$(call script,storage.kill) --cycles $(SOAK_CYCLES) --alarms 20 --records 2000 --seconds 0.25 --quiet $(if $(SOAK_TALLY),--tally $(SOAK_TALLY))
	NEEDLETAIL_KILL_STRIDE=1 $(END_TO_END) -k killed_at_every_step -m 'not soak' --numprocesses=$(JOBS) --programs=$(PRODUCTS) \
	  --tools=$(TESTED)
	$(call script,storage.lostfiles) --all
	$(call script,storage.fulldisk) --all
	for round in 1 2 3 4 5; do NEEDLETAIL_SEED=$$(($(FRESH) + round)) $(call script,storage.badinput) || exit 1; done

soak-cluster:
	$(call script,cluster.cluster) --cycles $(SOAK_CLUSTER_CYCLES) --every 10
	$(call script,cluster.cluster) --cycles $(SOAK_CLUSTER_CYCLES) --every 10 --members 5
	$(call script,cluster.cluster) --cycles 1000 --kills --election 0.2 --seconds 0.3
	$(call script,cluster.catchup) --joiner 2048
	$(call script,cluster.recovery) --kills 100

soak-linear:
	for more in "" "--leases all" --hosts "--hosts --leases all"; do \
	  $(call script,cluster.linear) --sim $(SIM) --seconds 300 --members 3 --disks $$more || exit 1; done
	for mode in none leader all; do $(call script,cluster.linear) --sim $(SIM) --seconds 130 --members 5 --leases $$mode || exit 1; done
	for clients in 4 8 16; do NEEDLETAIL_SEED=$$(($(FRESH) + clients)) \
	  $(call script,cluster.linear) --sim $(SIM) --seconds 100 --life 12 --clients $$clients || exit 1; done

soak-simulator:
	NEEDLETAIL_SEEDS=50 $(UNIT_TESTS) --seconds 2700 --filter randomClusters
	printf '%s\n' '$(SOAK_SEEDS)' '$(SOAK_SEEDS) --seconds 1' '1200 --seconds 10' '10 --seconds 180' | \
	  xargs -L 1 -P $(CPUS) $(SIM) run --from $(FRESH) --seeds

soak-etcd:
	$(call against-etcd,etcd.quota) --all
	$(call against-etcd,etcd.etcdctl) --all
	$(call script,security.auth) --all
	$(call against-etcd,etcd.differential) --requests 1000000
	$(call against-etcd,etcd.differential) --requests 300000 --peer pip
	$(call against-etcd,etcd.differential) --requests 100000 --profile users
	$(call against-etcd,etcd.kubernetes) --objects 100000 --operations 20000 --disk

soak-replica:
	$(SIM) replica --from $(FRESH) --seeds $(SOAK_REPLICA_SEEDS)
	$(call script,cluster.linear) --sim $(SIM) --seconds 200 --replica
	$(call script,cluster.linear) --sim $(SIM) --seconds 300 --members 3 --replica
	$(call against-etcd,etcd.differential) --requests 100000 --replica
	$(call against-etcd,etcd.differential) --requests 100000 --replica --peer pip

# Installs kube-apiserver and kubeadm with micromamba, unless KUBE_BIN or PATH has them.
deps-kubernetes:
	@.ci/kubernetes $(KUBERNETES)

# The range queue's tests control the server's clock, which the shipping build does not allow.
soak-end-to-end: export PATH := $(PATH):$(KUBERNETES)/bin
soak-end-to-end: deps-kubernetes build-bench build-released lib
	$(call against-etcd,security.abuse) --seconds 10
	for name in security.tls cluster.duties storage.snapshot; do $(call script,$$name) || exit 1; done
	for name in bench.bench bench.report; do $(call script,$$name) --bench $(PRODUCTS)/needletail-bench --full || exit 1; done
	$(END_TO_END) -m soak --ignore=Tests/EndToEnd/replica/test_local_reads.py --ignore=Tests/EndToEnd/storage/test_range_queue.py \
	  --capture=no --programs=$(PRODUCTS) --tools=$(PRODUCTS)
	$(END_TO_END) -m soak --scripts=test_range_queue --capture=no --programs=$(PRODUCTS) --tools=$(TESTED)

soak-python: install-test-wheel
	PYTHONPATH=$(CURDIR)/.build-python/site $(PYTHON) -m pytest -m soak python/tests/test_applications.py

soak-local-reads: install-test-wheel
	NEEDLETAIL_SITE=$(CURDIR)/.build-python/site $(END_TO_END) -m soak --scripts=test_local_reads --capture=no --programs=$(PRODUCTS)

soak-crowd:
	$(call script,security.crowd) --seconds 25
	$(call script,security.crowd) --seconds 600 --scale 1 --judge
