# dcos-net: container networking for Mesos, Docker and CNI hosts.
#
# Each target first fetches its missing dependencies: npm packages into node_modules, and the Debian packages in
# scripts/packages into .cache (see scripts/with-packages).

.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
MAKEFLAGS += --no-builtin-rules

BUN := node_modules/.bin/bun
# Build inputs: the web UI and all TypeScript files except tests, scripts and packaging.
SOURCES := $(shell find * \( -path node_modules -o -path dist -o -path test -o -path scripts -o -path packaging \) -prune -o -name '*.ts' -print -o -path 'web/*' -type f -print)
BUILD_SCRIPTS := $(addprefix scripts/,build.ts build-options.ts compile.ts find-compiler notices.ts page.ts relay.ts run.ts sbom.ts)

COMMIT := $(shell scripts/source-commit)
# The name changes, and forces a rebuild, if the commit changes or a C23 compiler for the CNI relay becomes available.
# Losing the compiler, as the tests do in CI, must not replace the executable with one that has no relay.
HAS_RELAY := $(or $(wildcard dist/.built-with-cc-$(COMMIT)),$(shell scripts/find-compiler))
BUILD_STAMP := dist/.built-$(if $(HAS_RELAY),with,without)-cc-$(COMMIT)

# Test selection: TIER=unit,sim by tier, AREA=dns,l4lb by feature, FILE='test/unit/dns test/e2e/cli.bats' by path,
# TEST=lease by title.
TIER ?=
AREA =
FILE =
TEST ?=
# The number of cores that tests may use. CORES=0.5 runs one job at a time.
CORES =
# RESUME=1 runs only the jobs that have not passed yet.
RESUME =
# `make bench BENCH=startup RUNS=400` runs one benchmark, with more runs.
BENCH ?=
RUNS ?=
# Seconds that `make fuzz` spends on each target.
FUZZ_SECONDS ?= 60
# The number of hosts for `make lab-up`.
NODES ?= 3
# The Debian release for `make fresh`: bookworm (12) or trixie (13). FULL=1 also runs the tests.
SUITE ?= bookworm
FULL ?=
ALL ?=

WITH := scripts/with-packages
# CI hides all other packages, to prove that the list is complete.
WITH_ONLY := $(WITH) $(if $(filter true,$(CI)),--only)
SUBMAKE := $(MAKE) --no-print-directory

.PHONY: help
help: ## list the targets (default)
	@sed -n 's/^\([a-z-]*\):[^#]*## \(.*\)/  make \1|\2/p' Makefile | awk -F'|' '{ printf "%-20s %s\n", $$1, $$2 }'

.PHONY: npm
npm:
	@scripts/install-npm

# Debian's GCC is too old for the CNI relay. These targets fetch another one, unless this machine has a C23 compiler.
.PHONY: compiler release-compilers
compiler:
	@scripts/install-conda gcc-$$(uname -m) || [ $$? -eq 3 ]

release-compilers:
	@for cpu in x86_64 aarch64; do scripts/install-conda gcc-$$cpu || [ $$? -eq 3 ] || exit 1; done

.PHONY: build
build: npm dist/dcos-net ## build dist/dcos-net and the CNI plugin links in dist/cni

dist/dcos-net: $(SOURCES) cni/relay/relay.c $(BUILD_SCRIPTS) package.json package-lock.json tsconfig.json $(BUILD_STAMP) | npm
	@$(BUN) scripts/build.ts

$(BUILD_STAMP):
	@mkdir -p dist && rm -f dist/.built-* && touch $@

.PHONY: check
check: npm ## check types, formatting, lint rules and repository rules
	node_modules/.bin/tsc -p .
	node_modules/.bin/tsc -p web
	node_modules/.bin/biome check --error-on-warnings
	$(BUN) --bun node_modules/mocha/bin/mocha.js --forbid-only 'test/tidy/*.test.ts'

RUN_TESTS = $(BUN) test/runner/test.ts $(if $(TIER),--tier '$(TIER)') $(if $(AREA),--area '$(AREA)') \
  $(if $(TEST),--grep="$$TEST") $(if $(CORES),--cores '$(CORES)') $(if $(RESUME),--resume) $(FILE)

.PHONY: test-setup
test-setup: npm compiler
	@for name in podman firewalls resolved; do $(WITH) test scripts/install-beside $$name || [ $$? -eq 3 ] || exit 1; done
	@scripts/install-conda glibc-2.17 || [ $$? -eq 3 ]
	@$(WITH) test $(SUBMAKE) build

# The agent imports the files of the web UI, also when it runs from source.
dist/ui/page.js.gz: | npm
	@$(BUN) scripts/page.ts

.PHONY: test-quick
test-quick: npm dist/ui/page.js.gz ## run the unit tests; needs no root and no system packages
	@TEST_LEVEL=quick $(RUN_TESTS)

.PHONY: test
test: test-setup ## test every feature against its real peers (as root); select with TIER=, AREA=, FILE=, TEST=
	@TEST_LEVEL=standard $(WITH_ONLY) test $(RUN_TESTS)

.PHONY: test-full
test-full: test-setup ## also run version matrices, long repetitions, all faults, QEMU and a fresh Debian (as root); RESUME=1 continues
	@$(WITH) test scripts/install-beside || [ $$? -eq 3 ]
	@[ -n "$$NOMAD" ] || scripts/install-conda nomad || [ $$? -eq 3 ]
	@for name in linters cyclonedx; do scripts/install-conda $$name || [ $$? -eq 3 ] || exit 1; done
	@TEST_LEVEL=full $(WITH_ONLY) test $(RUN_TESTS)

.PHONY: coverage
coverage: npm dist/ui/page.js.gz ## measure the unit tests' line coverage, and write dist/coverage/lcov.info; select with AREA=, FILE=
	@$(BUN) test/runner/coverage.ts $(if $(AREA),--area '$(AREA)') $(FILE)

.PHONY: fuzz
fuzz: test-setup ## run all fuzz, property and seeded tests with a random seed; SEED=7, FUZZ_SECONDS=60
	@SEED=$${SEED:-$$(shuf -i 1-2000000000 -n 1)} FUZZ_SECONDS=$(FUZZ_SECONDS) $(WITH_ONLY) test $(RUN_TESTS) --seeded

.PHONY: sim
sim: npm ## simulate a cluster with injected faults; SEED=7, SIM_NODES=30, SIM_SECONDS=60, SIM_RUNS=1
	@$(BUN) test/runner/sim.ts $(if $(SEED),--seed '$(SEED)') $(if $(SIM_NODES),--nodes '$(SIM_NODES)') \
	  $(if $(SIM_SECONDS),--seconds '$(SIM_SECONDS)') $(if $(SIM_RUNS),--runs '$(SIM_RUNS)')

.PHONY: demo
demo: npm ## connect CNI and Docker containers across two hosts on this machine, and clean up (as root)
	@$(WITH) demo $(SUBMAKE) build
	@$(WITH) demo $(BUN) scripts/demo.ts

.PHONY: fresh
fresh: ## run the demo in a minimal Debian 12 chroot; SUITE=trixie, FULL=1 also runs the tests (as root)
	@TIER='$(TIER)' TEST='$(TEST)' $(WITH) fresh scripts/fresh '$(SUITE)' demo $(if $(FULL),test)

.PHONY: userspace
userspace: npm ## run the kernel tests with another Debian release's libraries; SUITE=bullseye, bookworm or trixie (as root)
	@$(WITH) fresh $(SUBMAKE) build
	@$(WITH) fresh scripts/userspace '$(SUITE)' $(TEST)

.PHONY: docs
docs: npm ## regenerate the reference pages that come from the source
	@$(BUN) scripts/docs.ts

.PHONY: screenshots
screenshots: npm ## update the manual's web UI screenshots; ALL=1 saves every view in dist/screenshots
	@$(WITH) test $(SUBMAKE) build
	@$(WITH) test $(BUN) scripts/screenshots.ts $(if $(ALL),--all)

.PHONY: lab-up
lab-up: npm ## start a test cluster on this machine and leave it running; NODES=3
	@scripts/install-packages lab
	@$(SUBMAKE) build
	@dist/dcos-net lab up --nodes $(NODES)

.PHONY: lab-down
lab-down: build ## stop and remove the test cluster
	@dist/dcos-net lab down

.PHONY: bench
bench: npm compiler ## benchmark against reference implementations; BENCH=name, RUNS=200; PAGE=1 writes docs/reference/benchmarks.md (as root)
	@$(WITH) bench scripts/install-beside docker || [ $$? -eq 3 ]
	@[ -n "$$NOMAD" ] || scripts/install-conda nomad || [ $$? -eq 3 ]
	@$(WITH) bench $(SUBMAKE) build
	@$(WITH_ONLY) bench $(if $(filter true,$(CI)),scripts/enclosed) $(BUN) test/runner/bench.ts $(BENCH) $(if $(RUNS),--runs '$(RUNS)') \
	  $(if $(PAGE),--page)

.PHONY: dist
dist: build ## pack the executable, CNI links, systemd unit and manual into dist/*.tar.gz
	@$(BUN) packaging/archive.ts

.PHONY: release
release: release-notes ## build every file of a release in dist/release; TAG=v1.2.3 must match package.json
	@rm -rf dist/release
	@for step in packages image sbom checksums; do $(SUBMAKE) $$step || exit; done

.PHONY: release-notes
release-notes: npm ## check TAG, and write the changelog's first section to dist/release-notes.md
	@$(BUN) packaging/release.ts notes

.PHONY: packages
packages: npm release-compilers ## build the archives and the .deb and .rpm packages for x86-64 and ARM64 in dist/release
	@$(WITH) packages $(SUBMAKE) build
	@rm -f dist/release/*.deb dist/release/*.rpm dist/release/*.tar.gz
	@$(WITH) packages $(BUN) packaging/packages.ts --to dist/release

.PHONY: image
image: npm release-compilers ## build the container images that replace marathon-lb and Mesos-DNS in dist/release
	@$(WITH) packages $(SUBMAKE) build
	@$(WITH) packages $(BUN) packaging/packages.ts --kind image --to dist/release

.PHONY: sbom
sbom: npm ## write the executable's software bill of materials to dist/release
	@$(WITH) packages $(SUBMAKE) build
	@$(BUN) packaging/release.ts sbom

.PHONY: checksums
checksums: npm ## add install.sh and SHA256SUMS to dist/release
	@$(BUN) packaging/release.ts checksums

.PHONY: lint-ci
lint-ci: ## check the GitHub workflows and the install script; needs micromamba
	@scripts/install-conda linters
	.cache/linters/bin/actionlint -shellcheck .cache/linters/bin/shellcheck .github/workflows/*.yml
	.cache/linters/bin/shellcheck packaging/install.sh

.PHONY: clean
clean: ## remove build output, benchmark results and test logs, but keep node_modules
	rm -rf dist bench-results test-logs
