# Each target works on a fresh Debian or Ubuntu machine with the languages of docs/develop/building.md,
# and installs what else it needs.
# The builds are explained in docs/decisions/0001-one-build-profile.md.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c

export CARGO ?= cargo
export RUST_BACKTRACE ?= 1
PREFIX ?= /usr/local
# The most tests at a time. Fewer run while the CPUs are busy.
TEST_THREADS ?= 16

TARGET := $(shell $(CARGO) metadata --format-version 1 --no-deps | sed 's/.*"target_directory":"\([^"]*\)".*/\1/')
RELEASE := $(TARGET)/release
# The shipped binaries, with the fault suite and broker-faults of the test build.
PROGRAMS := $(TARGET)/programs
SHIPPED := broker namesrv mqadmin mqbench
# The profile of the servers and tools that `make test` starts. `release` is a second build.
PROFILE := test
ifeq ($(filter release test,$(PROFILE)),)
$(error PROFILE must be release or test)
endif

# Compiles the named binaries and their dependencies, nothing else. `-p tests` only makes cargo
# select the same features as for the demo and the benchmarks, so each dependency is built once.
BUILD_RELEASE := .ci/cargo build --locked --release -p broker -p namesrv -p cli -p tests $(SHIPPED:%=--bin %)
# The archives' binaries are a build of their own, for older systems.
ARCH := $(shell uname -m)
FOR_DIST := .ci/portable $(ARCH) "$(TARGET)/portable"
DIST_RELEASE := $(TARGET)/portable/$(ARCH)-unknown-linux-gnu/release
FOR_ARM64 := .ci/portable aarch64 "$(TARGET)/portable"
ARM64_RELEASE := $(TARGET)/portable/aarch64-unknown-linux-gnu/release
VERSION = $(shell sed -n 's/^version = "\(.*\)"$$/\1/p' Cargo.toml)
# `--examples` makes cargo select the features of dev-dependencies, so `cargo test` reuses this build.
BUILD_TEST := .ci/cargo build --locked --workspace --all-features --profile test --examples
# $(call RUN_TESTS,PROFILE) runs tests against the binaries of that profile.
RUN_TESTS = $(call RUN_TESTS_IN,$(PROGRAMS)$(filter -test,-$1))
RUN_TESTS_IN = MQTEST_BIN_DIR="$1" MQTEST_PYTHON="$(TARGET)/clients/python/bin/python" .ci/test.py \
	--scratch="$(or $(MQTEST_DIR),$(TARGET)/scratch)" --jobs=$(TEST_THREADS) \
	--repeat="make $@$(if $(filter release,$(PROFILE)), PROFILE=release)"
# The modules of the cluster tests that have a time limit.
TIMED = $(shell cd tests/tests/cluster && grep -rlE 'assert_timing|time_limit|is_timed' | sed -E 's,(/scenarios/.*)?\.rs,::,; s,/,::,g' | sort -u)
# The live moves without faults share one time limit, so one of them is enough.
TIMED_MOVE := under_load::masters_and_slaves_of_5_5
# `make test-apps` compares with 0.1.3, which is this commit.
APPS_RELEASE := d30c201
RECORD_APPS := --systems 0.1.3 rocketmq --release "$(TARGET)/released/$(APPS_RELEASE)/bin"
# `--all-targets` leaves out the tests with `test = false`, even beside `--test '*'`.
# So lint runs it twice; the second run compiles only those.
CLIPPY := .ci/cargo clippy --locked --workspace --all-features

.DEFAULT_GOAL := help
.NOTPARALLEL:
.PHONY: help demo cluster install test test-unit test-all test-long test-clients test-apps test-backup test-deploy test-machines test-dist test-arm64 test-tutorials lint advisories fix check \
	bench-backup bench-company bench-lanes bench-long bench-peers bench-tier bench-timing jepsen jepsen-short doc site dist dist-arm64 package \
	release portable build programs programs-test clients packages packages-clients packages-faults

help: ## list the targets
	@grep -E '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## /\1\t/' | expand -t 16

demo: packages ## stream a file through a cluster whose leader is killed half way (INPUT=FILE, COUNT=N)
	$(BUILD_RELEASE) --bin demo
	@MQTEST_BIN_DIR="$(RELEASE)" "$(RELEASE)/demo"

cluster: release ## run a local cluster until Ctrl-C (ARGS=flags of mqadmin localCluster)
	@exec "$(RELEASE)/mqadmin" localCluster $(ARGS)

install: release ## install the shipped binaries into PREFIX/bin (PREFIX=/usr/local, DESTDIR)
	@.ci/dist install "$(RELEASE)" "$(DESTDIR)$(PREFIX:~/%=$(HOME)/%)"

dist: portable site ## build the release archive, in dist/ of the target directory; with micromamba, for glibc 2.17
	@.ci/packages dist
	@$(FOR_DIST) .ci/dist check "$(DIST_RELEASE)"
	@$(FOR_DIST) .ci/dist pack "$(DIST_RELEASE)" "$(TARGET)/dist" "$(TARGET)/site"

dist-arm64: packages site ## cross-compile the release archive for ARM64, into the same directory
	@.ci/packages dist
	$(FOR_ARM64) $(BUILD_RELEASE)
	@$(FOR_ARM64) .ci/dist check "$(ARM64_RELEASE)"
	@$(FOR_ARM64) .ci/dist pack "$(ARM64_RELEASE)" "$(TARGET)/dist" "$(TARGET)/site"

test: programs$(filter -test,-$(PROFILE)) clients ## unit, property, crash and cluster tests (ONLY=part of a test's name, PROFILE=test|release)
	@$(call RUN_TESTS,$(PROFILE)) $(if $(filter test,$(PROFILE)),--skip=shipped::) $(ONLY)

test-unit: packages ## the tests that start no server and need no client or browser (ONLY=part of a test's name)
	@$(call RUN_TESTS,test) --unit $(ONLY)

test-all: ## every suite, and a table of results; needs root, micromamba and an idle machine
	@.ci/suites lint test test-long test-clients test-apps test-tutorials test-backup test-deploy test-machines test-dist test-arm64 jepsen bench-timing

test-long: programs clients ## cluster tests at full volume, upgrades from the last release, and operator runs
	@MQTEST_RELEASED="$$(.ci/released "$(TARGET)/released" bf8fbf9 latest)"; export MQTEST_RELEASED; \
	MQTEST_LONG=1 $(call RUN_TESTS,release) --test=released --test=cluster $(ONLY)

# Each of these tests runs several JVMs.
test-clients: TEST_THREADS = 2
test-clients: programs clients ## official clients with large toolchains: Java and Go
	@.ci/packages large
	@$(call RUN_TESTS,release) --show-output --test=large_clients --test=classic_faults --test=migration $(ONLY)

test-apps: release packages-clients ## whole applications through deploys and faults, compared with 0.1.3 and RocketMQ (SEED=N, RECORD=1, ARGS=--help)
	@.ci/packages large
	@$(if $(RECORD),.ci/released "$(TARGET)/released" $(APPS_RELEASE))
	tests/apps/run "$(RELEASE)" "$(TARGET)/apps" $(SEED:%=--seed %) $(if $(RECORD),$(RECORD_APPS)) $(ARGS)

test-backup: programs packages-clients ## continuous backup against MinIO and SeaweedFS; needs micromamba (ONLY=NAME)
	@.ci/object-stores "$(TARGET)/object-stores"
	@$(call RUN_TESTS,release) --test=object_stores $(ONLY)

test-deploy: portable packages-clients ## the Helm chart, the image, Compose and the three-machine set-up; needs root and micromamba (ONLY=NAME)
	@.ci/packages deploy
	tests/deploy/run "$(DIST_RELEASE)" "$(TARGET)/deploy" $(ONLY:%=-k %)

test-machines: portable packages-clients ## the units and the chart in virtual machines, with systemd and a kubelet; needs root and micromamba (ONLY=NAME)
	@.ci/packages deploy
	@.ci/packages machines
	tests/deploy/machines/run "$(DIST_RELEASE)" "$(TARGET)/deploy" $(ONLY:%=-k %)

test-dist: dist clients ## the archive with glibc 2.17 and the system calls of Linux 3.10; needs micromamba (ONLY=NAME)
	@$(FOR_DIST) .ci/emulate "$(TARGET)/dist/raftmq-$(VERSION)-$(ARCH)-linux.tar.gz" "$(TARGET)/portable/old-linux"
	@$(call RUN_TESTS_IN,$(TARGET)/portable/old-linux/bin) --test=archives --test=cluster $(or $(ONLY),old_linux:: fixture::)

# Emulated servers are too slow to run many tests at a time.
test-arm64: TEST_THREADS = 2
test-arm64: dist-arm64 release clients ## the ARM64 archive under qemu: a leader kill, mixed replicas and the stored fixtures (ONLY=NAME)
	@$(FOR_ARM64) .ci/emulate "$(TARGET)/dist/raftmq-$(VERSION)-aarch64-linux.tar.gz" "$(TARGET)/portable/arm64"
	@MQTEST_NATIVE_DIR="$(RELEASE)" $(call RUN_TESTS_IN,$(TARGET)/portable/arm64/bin) \
		--test=archives --test=cluster $(or $(ONLY),architectures:: fixture::)

test-tutorials: release packages-clients ## the tutorials in docs/develop (ONLY=Java, Spring, Go, Python or part of a test's name)
	@.ci/packages tutorials
	tests/tutorials/run "$(RELEASE)" "$(TARGET)/tutorials" $(ONLY:%=-k %)

jepsen: programs packages-faults ## ten minutes of fault runs, with one round of the mixed operator run
	@"$(PROGRAMS)/jepsen" ci --store "$(TARGET)/jepsen"
	@"$(PROGRAMS)/jepsen" operator --nemesis mixed --store "$(TARGET)/jepsen-operator"

jepsen-short: programs packages-faults ## three short fault runs, as in CI
	@"$(PROGRAMS)/jepsen" ci --short --store "$(TARGET)/jepsen"

lint: packages site ## formatting, linters and type checkers of every language, the manual, and the dependencies
	$(CARGO) fmt --all --check
	$(CLIPPY) --all-targets -- -D warnings
	$(CLIPPY) --test '*' -- -D warnings
	.ci/lint "$(TARGET)/linters"
	.ci/cargo-deny "$(TARGET)/linters" licenses bans sources

advisories: ## check the dependencies for known vulnerabilities; downloads the RustSec database
	.ci/cargo-deny "$(TARGET)/linters" advisories

fix: ## format the Rust sources
	$(CARGO) fmt --all

check: lint test ## lint and test

bench-peers: packages-clients ## benchmark each feature beside RocketMQ, or sends and drains beside Kafka and NATS; about 25 minutes (ARGS=--help)
	@.ci/packages large
	$(BUILD_RELEASE)
	@PATH="$$PATH:/usr/sbin:/sbin" python3 -B tests/bench/run.py "$(RELEASE)" "$(TARGET)/bench" $(ARGS)

bench-company: packages-clients ## benchmark 500 and 5,000 topics and consumer groups through faults; 4 minutes (ARGS=--help)
	@.ci/packages large
	$(BUILD_RELEASE)
	@PATH="$$PATH:/usr/sbin:/sbin" python3 -B tests/bench/company.py "$(RELEASE)" "$(TARGET)/bench" $(ARGS)

bench-timing: programs clients ## the tests that have time limits, one at a time; needs an idle machine (ONLY=NAME)
	@.ci/packages large
	@MQTEST_LONG=1 MQTEST_TIMED=1 $(call RUN_TESTS,release) --jobs=1 --show-output \
		--test=cluster --test=migration $(or $(ONLY),$(TIMED) $(TIMED_MOVE))

bench-long: programs ## benchmark large logs and a quiet year; 80 minutes and 45 GiB of disk (SCENARIO=NAME, SCALE=0.01)
	$(BUILD_RELEASE) --bin bench_long
	@MQTEST_BIN_DIR="$(PROGRAMS)" "$(RELEASE)/bench_long" --scale "$(or $(SCALE),1)" $(SCENARIO)

bench-backup: packages-clients ## benchmark continuous backup against MinIO; needs micromamba and 20 GiB of disk (SCALE=0.1)
	@.ci/object-stores "$(TARGET)/object-stores"
	$(BUILD_RELEASE) --bin bench_long
	@PATH="$$PATH:/usr/sbin:/sbin" MQTEST_BIN_DIR="$(RELEASE)" unshare --net --map-root-user \
		sh -c 'ip link set lo up && exec "$$@"' sh "$(RELEASE)/bench_long" --scale "$(or $(SCALE),1)" backup

bench-lanes: release packages-clients ## benchmark the drain rate of a consumer group with a lane (ARGS=--help)
	@.ci/packages large
	@PATH="$$PATH:/usr/sbin:/sbin" python3 -B tests/bench/lanes.py "$(RELEASE)" "$(TARGET)/bench" $(ARGS)

bench-tier: release programs-test packages-clients ## benchmark tiered storage against MinIO; needs micromamba and 20 GiB of disk (ARGS=--help, RECORDS=N or 0)
	@.ci/packages large
	@.ci/object-stores "$(TARGET)/object-stores"
	@PATH="$$PATH:/usr/sbin:/sbin" python3 -B tests/bench/tier.py "$(RELEASE)" "$(TARGET)/bench" \
		"$(TARGET)/object-stores/bin/minio" $(ARGS)
	@$(if $(filter 0,$(RECORDS))$(filter --help,$(ARGS)),exit;) dir=$$(mktemp -dp "$(TARGET)/bench"); trap 'rm -rf "$$dir"' EXIT; \
	MQTEST_BIN_DIR="$(RELEASE)" "$(TARGET)/debug/examples/tier_records" "$$dir" $(or $(RECORDS),10000000)

# The protocol crate is not published, and its name is taken on crates.io.
package: ## package the SDK and its protocol crate, in package/ of the target directory
	$(CARGO) package -p proto -p raftmq-client --config 'patch.crates-io.proto.path="$(CURDIR)/proto"'

doc: packages ## API documentation of all crates
	RUSTDOCFLAGS="-D warnings" .ci/cargo doc --workspace --no-deps

site: ## the manual as web pages with a search, in site/ of the target directory
	@.ci/site/build "$(TARGET)/site-tools" "$(TARGET)/site"

release: packages ## the shipped binaries, in release/ of the target directory
	$(BUILD_RELEASE)

portable: packages
	$(FOR_DIST) $(BUILD_RELEASE)

build: programs ## all binaries: shipped, fault suite, demo and benchmarks
	$(BUILD_RELEASE) --bins

programs: release programs-test
	$(BUILD_TEST) --bin jepsen-sim
	@install -CDt "$(PROGRAMS)" $(SHIPPED:%="$(RELEASE)/%") "$(TARGET)"/debug/{jepsen,jepsen-sim}
	@install -C "$(PROGRAMS)-test/broker" "$(PROGRAMS)/broker-faults"

# Links in a directory of their own, which a later cargo command with other features leaves alone.
programs-test: packages
	$(BUILD_TEST) $(SHIPPED:%=--bin %) --bin install_clients --bin jepsen
	@mkdir -p "$(PROGRAMS)-test"
	@cd "$(TARGET)/debug" && ln -f $(SHIPPED) install_clients "$(PROGRAMS)-test"

clients: programs-test packages-faults
	@.ci/packages browser
	@"$(PROGRAMS)-test/install_clients"
	@.ci/promtool "$(TARGET)/clients"

packages:
	@.ci/packages build

packages-clients: packages
	@.ci/packages clients

packages-faults: packages-clients
	@.ci/packages faults
