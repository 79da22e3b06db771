# The parts of `make test` and `make test-full`, included by the Makefile. Tests/README.md says what each one tests.

.PHONY: build-tests build-test-lib build-released install-test-wheel test-unit test-lib test-python test-mixed-python test-shipped-lib \
        test-smoke test-released-data test-swift-api test-released-manual test-fuzzers test-end-to-end

# For the tests and for perf/python-reads.
install-test-wheel: wheel
	$(call install-wheel,dist,.build-python/site)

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

test-unit: deps-basic build-tests
	$(UNIT_TESTS) --tier $(TEST_TIER) --filter '$(FILTER)' --skip '$(SKIP)'

test-lib: build-test-lib
	Tests/Embedding/C/run .build-test/lib

# $(call test-wheel,DIST_DIR,SITE_DIR)
test-wheel = NEEDLETAIL_DIST=$(CURDIR)/$(1) PYTHONPATH=$(CURDIR)/$(2) PYTHONMALLOC=debug $(PYTHON) -m pytest python/tests --durations=10

python-tier-short = $() and not long
python-tier-long  = $() and long
test-python: build-test-lib
	$(call test-wheel,.build-test/python/dist,.build-test/python/site) -k '$(KEYWORDS)' \
	  -m 'not soak and not mixed$(python-tier-$(TEST_TIER))'

test-mixed-python: build-released build-test-lib
	PYTHONPATH=.build-test/python/site $(PYTHON) -m pytest -m mixed python/tests/test_previous_release.py --durations=5

test-shipped-lib: deps-basic lib
	Tests/Embedding/C/run $(LIB)

test-smoke: deps-basic build-tests build-test-lib
	$(END_TO_END) -m smoke --numprocesses=2 --programs=$(TESTED) --tools=$(TESTED)

test-released-data: build-test-lib
	Tests/Released/check-data.sh $(TESTED)
	Tests/Released/0.2.0/check.py $(TESTED)
	PYTHONPATH=.build-test/python/site $(PYTHON) Tests/Released/0.3.0/check.py $(TESTED) .build-test/lib
	PYTHONPATH=.build-test/python/site $(PYTHON) Tests/Released/0.4.0/check.py $(TESTED) .build-test/lib
	PYTHONPATH=.build-test/python/site $(PYTHON) Tests/Released/0.5.0/check.py $(TESTED) .build-test/lib
	PYTHONPATH=.build-test/python/site $(PYTHON) Tests/Released/0.6.0/check.py $(TESTED) .build-test/lib
	PYTHONPATH=.build-test/python/site $(PYTHON) Tests/Released/0.7.0/check.py $(TESTED)

test-swift-api: deps-basic build-tests
	.ci/docs $(TESTED) .build-test/docs
	Tests/Embedding/run.sh $(TESTED)/needletail .build-embedding
	Tests/Released/check-tables.sh .build-embedding

# Not concurrently with test-swift-api, whose build of the libraries it reuses.
test-released-manual: build-test-lib
	PYTHON=$(abspath $(PYTHON)) PYTHONPATH=$(CURDIR)/.build-test/python/site \
	  Tests/Released/0.7.0/check-manual.sh $(TESTED) .build-test/lib .build-embedding

test-fuzzers: deps-basic build-tests
	Fuzz/build $(TESTED) .build-test/fuzz/needletail-fuzz -Onone
	Fuzz/run .build-test/fuzz/needletail-fuzz .build-test/fuzz --runs 200

test-end-to-end: deps-test build lib build-tests build-test-lib build-released
	$(BUILD_RELEASE) --product swift-client-bench
	$(END_TO_END) -m 'not soak$(if $(MARKS), and $(MARKS))' --numprocesses=$(JOBS) --programs=$(PRODUCTS) \
	  --tools=$(TESTED) --scripts='$(SCRIPTS)'
