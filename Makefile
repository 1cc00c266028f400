# On a fresh machine, `make run` starts a node and `make test` runs the tests. Settings: PYTHON (the
# interpreter), VENV (the virtual environment), ARGS (extra flags).

PYTHON ?=
VENV ?= .venv
PORT ?= 5010
DIR ?= data
ARGS ?=
BIN = $(VENV)/bin
CORES = $(shell nproc 2>/dev/null || getconf _NPROCESSORS_ONLN)
# A compiled module inlines the constants that it imports, so any source can change the build.
SOURCES := setup.py pyproject.toml $(wildcard ext/*.* ext/*/*.*) $(shell find pyraft_fast -name '*.py' -o -name '*.pxd')

.PHONY: run wheel wheels release test test-long test-libraries test-posix test-arm check-macos sanitize coverage check check-linux check-quietly pytest docs fix clean bench crash fuzz hunt soak

## Start one node on 127.0.0.1:$(PORT), its files in ./$(DIR); stop it with Ctrl-C.
run: $(VENV)/.ready-run
	@echo "try: redis-cli -p $(PORT) set key value   (Ctrl-C stops the node)"
	@exec $(BIN)/pyraft-fast -i 1 -a 127.0.0.1:$(PORT) --dir $(DIR) $(ARGS)

## A wheel in ./dist. Machines with the same processor, system and Python install it without a compiler.
wheel: $(VENV)/.ready-run
	@$(BIN)/python -m pip wheel --quiet --disable-pip-version-check --no-deps --wheel-dir dist .
	@echo "made $$(ls -t dist/pyraft_fast-*.whl | head -1); elsewhere: pip install THAT_FILE"

## The sdist and a tested manylinux wheel in ./dist.
wheels:
	@python=$$(tools/python.sh $(PYTHON)) && tools/wheels.sh "$$python"

## All that a release publishes, checked: the site in build/site, and the files in ./dist. Uploads nothing.
release: docs
	@$(MAKE) --no-print-directory wheels

## The checks, and all tests but the long ones. Files run side by side: WORKERS=1 for one after another,
## ARGS="-n 0 --pdb" to look into a failure.
WORKERS ?= $(shell cores=$(CORES); echo $$((cores < 8 ? cores + 1 : 8)))
test: $(VENV)/.ready-test
	@$(MAKE) --no-print-directory -j2 pytest check-quietly

pytest: $(VENV)/.ready-test $(VENV)/.collected
	$(BOTH_PASSES)

# Before the first run, fill the bytecode cache, or else each worker would compile the same files.
$(VENV)/.collected: | $(VENV)/.ready-test
	@$(PYTEST) --collect-only --quiet >/dev/null || true
	@touch $@

# The checks use the time that the tests spend waiting, and print only if they fail. A second pass
# of mypy, as on macOS, would outlast the quick tests, so only the long ones include it.
CHECKS = $(if $(PYRAFT_FAST_TEST_LONG),check,check-linux)
check-quietly:
	@output=$$(nice $(MAKE) --no-print-directory $(CHECKS) 2>&1) || { printf '\n%s\n' "$$output"; exit 1; }

## The lines and branches that `make test` runs in the tests' own processes.
coverage: $(VENV)/.ready-test
	PYRAFT_FAST_TEST_SOURCES=1 $(PYTEST) $(PARALLEL) -m "not allocations" --cov --cov-report=term:skip-covered --cov-report=html $(ARGS)

# Tests start many processes, so always cache bytecode.
PYTEST = env -u PYTHONDONTWRITEBYTECODE -u MAKEFLAGS $(BIN)/python -m pytest
PARALLEL = -n $(WORKERS) --dist loadfile --no-loadscope-reorder
BOTH_PASSES = tools/both_passes.sh $(PYTEST) $(PARALLEL) $(ARGS)

## All tests with all their cases, and then the two variants below.
VARIANTS ?= test-posix sanitize
test-long:
	@failed=; PYRAFT_FAST_TEST_LONG=1 $(MAKE) test || failed=" test"; \
	for variant in $(VARIANTS); do $(MAKE) $$variant || failed="$$failed $$variant"; done; \
	[ -z "$$failed" ] || { echo "these failed:$$failed" >&2; exit 1; }

# Extensions are built in place, so another kind of build needs a copy of the tree.
define copy-tree
rm -rf $(1) && mkdir -p $(1)
git ls-files -zco --exclude-standard \
    | xargs -0 sh -c 'for file; do [ ! -e "$$file" ] || printf "%s\0" "$$file"; done' sh \
    | tar -cf - --null -T - | tar -xf - -C $(1)
endef

## `make test` without the calls that only Linux has, built with clang.
test-posix:
	$(call copy-tree,build/posix)
	CC=clang PYRAFT_FAST_POSIX=1 PYRAFT_FAST_OBJECTS=$(CURDIR)/build/objects $(MAKE) -C build/posix test VENV=.venv

## Some tests of ext/, and a cluster of three, on arm64 under qemu. Needs Debian and micromamba.
ARM = $(CURDIR)/build/arm
ARM_TESTS ?= $(patsubst %,tests/unit/native/test_%.py,entry_record lua rdb)
ARM_PYTHON = env -u PYTHONDONTWRITEBYTECODE PATH="$(ARM)/bin:$$PATH" python
test-arm: $(VENV)/.ready-test
	$(call copy-tree,build/arm/tree)
	tools/arm.sh $(BIN)/python build/arm
	cd build/arm/tree && $(ARM_PYTHON) -m pytest $(ARM_TESTS) $(ARGS)
	$(ARM_PYTHON) tools/smoke_test.py

## Compile every module for a Mac with Apple silicon, on Linux. Needs micromamba.
check-macos: $(VENV)/.ready-test
	tools/macos.sh $(BIN)/python build/macos

## The tests of ext/, the fuzzers and loaded clusters under gcc's ASan and UBSan. Any report fails it.
SANITIZED_TESTS ?= tests/unit/native tests/unit/handlers \
    tests/e2e/clients/test_redis_benchmark.py tests/e2e/failures/test_crash_rounds.py
sanitize: COUNT = 20000
sanitize:
	$(call copy-tree,build/sanitize)
	PYRAFT_FAST_SANITIZE=1 PYRAFT_FAST_OBJECTS=$(CURDIR)/build/objects $(MAKE) -C build/sanitize .venv/.ready-test VENV=.venv
	cd build/sanitize && tools/sanitized.sh $(subst $(BIN),.venv/bin,$(PYTEST)) $(SANITIZED_TESTS) $(ARGS)
	cd build/sanitize && tools/sanitized.sh $(MAKE) fuzz VENV=.venv COUNT=$(COUNT)

## The suites of RQ and django-redis, job workers, rate limiters and locks, on nodes and on Valkey.
LIBRARIES = $(VENV)/libraries
test-libraries: $(VENV)/.ready-test $(LIBRARIES)/.ready
	PYRAFT_FAST_TEST_LIBRARIES=$(LIBRARIES) $(PYTEST) -s tests/libraries/test_*.py $(ARGS)

$(LIBRARIES)/.ready: tools/libraries.sh | $(VENV)/.ready-test
	tools/libraries.sh $(BIN)/python $(LIBRARIES)
	@touch $@

## The manual as a site. A broken link fails the build.
docs: $(VENV)/.ready-test
	$(BIN)/python tools/site_pages.py
	env -u PYTHONDONTWRITEBYTECODE $(BIN)/zensical build --clean --strict
	@echo "to read and search it: $(BIN)/python -m http.server -b 127.0.0.1 -d build/site"

## Style, types and the manual only; changes no source.
check: check-linux
	$(BIN)/mypy --platform darwin --no-warn-unreachable --cache-dir .mypy_cache/darwin

check-linux: $(VENV)/.ready-test docs
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy --platform linux
	$(BIN)/python -m mypy.stubtest --mypy-config-file ext/mypyc.ini --allowlist tools/unstubbed.txt $(patsubst %.pyx,pyraft_fast._native.%,$(notdir $(wildcard ext/*/*.pyx)))

fix: $(VENV)/.ready-test
	$(BIN)/ruff check --fix .
	$(BIN)/ruff format .

$(VENV)/.ready-run: $(SOURCES) tools/prepare.sh
	@tools/prepare.sh run $(VENV) $(PYTHON)
	@touch $@

# The long tests need more programs, so their first run prepares an existing environment again.
$(VENV)/.long:
	@mkdir -p $(VENV) && touch $@

$(VENV)/.ready-test: $(SOURCES) tools/prepare.sh $(if $(PYRAFT_FAST_TEST_LONG),$(VENV)/.long)
	@tools/prepare.sh test $(VENV) $(PYTHON)
	@touch $@ $(VENV)/.ready-run

clean:
	rm -rf build dist *.egg-info $(VENV)
	find pyraft_fast -name '*.so' -delete

## Nodes beside redis-server and other peers found here: make bench ARGS="--full --html report.html"
bench: $(VENV)/.ready-run
	$(BIN)/pyraft-fast bench $(or $(ARGS),--quick)

## Kill -9 rounds, the long form of the test: make crash ROUNDS=200
ROUNDS ?= 200
crash: $(VENV)/.ready-test
	PYRAFT_FAST_TEST_CRASH_ROUNDS=$(ROUNDS) $(BIN)/python -m pytest -s tests/e2e/failures/test_crash_rounds.py $(ARGS)

## Faults of every kind on real nodes for SECONDS: make hunt SECONDS=600 ARGS="--seed 7"
SECONDS ?= 600
hunt: $(VENV)/.ready-test
	$(BIN)/python -m tests.e2e.hunt --seconds $(SECONDS) $(ARGS)

## Every codec against its slow twin, COUNT random inputs each.
COUNT ?= 1000000
fuzz: $(VENV)/.ready-test
	$(BIN)/python -m tests.fuzz.fuzz_resp --count $(COUNT)
	$(BIN)/python -m tests.fuzz.fuzz_entry --count $(COUNT)
	$(BIN)/python -m tests.fuzz.fuzz_group --count $$(( $(COUNT) / 20 ))
	$(BIN)/python -m tests.fuzz.fuzz_glob --count $(COUNT)
	$(BIN)/python -m tests.fuzz.fuzz_items --count $$(( $(COUNT) / 20 ))
	$(BIN)/python -m tests.fuzz.fuzz_quorum --count $(COUNT)
	$(BIN)/python -m tests.fuzz.fuzz_ranks --count $$(( $(COUNT) / 100 ))
	$(BIN)/python -m tests.fuzz.fuzz_rdb --count $$(( $(COUNT) / 20 ))
	$(BIN)/python -m tests.fuzz.fuzz_wire --count $(COUNT)
	$(BIN)/python -m tests.fuzz.fuzz_ring --count $$(( $(COUNT) / 75 ))
	$(BIN)/python -m tests.fuzz.fuzz_zookeeper --count $$(( $(COUNT) / 200 ))

## SEEDS simulated clusters, faults first, then healing: make soak SEEDS=5000 ARGS="--first 1"
SEEDS ?= 5000
JOBS ?= $(CORES)
soak: $(VENV)/.ready-test
	$(BIN)/python -m tests.sim --seeds $(SEEDS) --jobs $(JOBS) $(ARGS)
