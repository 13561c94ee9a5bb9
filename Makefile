# Only `make install` writes outside this directory, apart from caches and the packages that tools/setup may install.
# Debug builds use a prebuilt RocksDB if they can, unless ROCKSDB_COMPILE=1: see tools/prebuilt-rocksdb.

CARGO ?= cargo
INSTALL ?= install
PREFIX ?= /usr/local
PROGRAMS = fairpost fairpostd fairpostctl fairpost-gateway
TARGET = $(or $(CARGO_TARGET_DIR),target)
DENY = $(TARGET)/tools/bin/cargo-deny --locked check

.PHONY: help setup build install demo gateway check test test-system test-long coverage fuzz lint deny advisories docs bench deb dist

help:
	@echo "make demo        start a four-server cluster and send certified mails through it, step by step"
	@echo "make gateway     start the mail gateway, to send and read certified mails in a browser"
	@echo "make build       build all programs into $(TARGET)/debug"
	@echo "make install     build all programs for release, and copy them to $(PREFIX)/bin; takes PREFIX and DESTDIR"
	@echo "make check       run the lints and the quick tests; needs no root"
	@echo "make test        test each part of the product, with real clusters; needs no root"
	@echo "make test-system run all other tests; needs root, and installs Postfix, PostgreSQL, Chromium and more"
	@echo "make test-long   run fuzzers, models and fault injection for hours, with new seeds; needs the same"
	@echo "make coverage    report which code the tests of make test and CI reach; needs the same"
	@echo "make fuzz        run each fuzz target under libFuzzer for 30 seconds"
	@echo "make lint        check formatting, clippy, dependencies, layers, Python and shell scripts"
	@echo "make advisories  check the dependencies for known vulnerabilities; needs a network"
	@echo "make docs        build the API documentation into $(TARGET)/doc"
	@echo "make bench       run the benchmarks and write docs/reference/performance.md; needs root"
	@echo "make deb         build the Debian package into target/debian"
	@echo "make dist        build the package, container image, wheel, SBOM and checksums into $(TARGET)/dist"

setup:
	@tools/setup

# The demo and the tests share one profile, so nothing is compiled twice.
build: setup
	$(CARGO) build --locked --workspace --bins

install:
	@tools/setup install
	$(CARGO) build --locked --release --workspace --target-dir "$(TARGET)" $(PROGRAMS:%=--bin=%)
	$(INSTALL) -D -m 0755 -t "$(DESTDIR)$(PREFIX)/bin" $(foreach program,$(PROGRAMS),"$(TARGET)/release/$(program)")

# Without the gateway. With --workspace, the libraries get the same features as in `make build`.
demo: setup
	$(CARGO) build --locked --workspace --bin fairpost --bin fairpostd --bin fairpostctl
	$(TARGET)/debug/fairpost demo

gateway: build
	$(TARGET)/debug/fairpost-gateway demo

check: lint
	$(CARGO) test --locked --workspace
	@echo "Not run: the tests with real clusters (make test), and the ignored ones (make test-system)"

test: setup
	tools/test

test-system test-long:
	tools/setup test
	tools/test --$(@:test-%=%)

coverage:
	tools/setup test
	tools/setup coverage
	tools/coverage

fuzz:
	@tools/setup fuzz
	tools/fuzz

lint: deny
	$(CARGO) fmt --all --check
	tools/check-layers
	tools/check-python
	tools/check-shell
	$(CARGO) clippy --locked --workspace --all-targets -- -D warnings

deny:
	@tools/setup lint
	$(DENY) --deny warnings licenses bans sources

advisories:
	@tools/setup lint
	$(DENY) advisories

docs: setup
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --locked --workspace --no-deps

# Run this on an otherwise idle machine. It measures the release profile.
bench:
	tools/setup bench
	$(CARGO) build --locked --release --workspace --bins --example etcd_load
	tests/bench/run

deb:
	tools/setup deb
	ops/packaging/reproducibly $(CARGO) build --locked --release --workspace --bins
	ops/packaging/deb release

dist:
	tools/setup dist
	ops/packaging/reproducibly $(CARGO) build --locked --release --workspace --bins
	ops/packaging/reproducibly ops/packaging/dist release
