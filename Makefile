# The commands that everybody needs. Each may be run as often as one likes; nothing outside this folder is changed, but
# for packages that tools/setup may have to install.

CARGO ?= cargo
TARGET = $(or $(CARGO_TARGET_DIR),target)

.PHONY: help setup build demo gateway test lint docs bench deb

help:
	@echo "make demo    a cluster of four, and certified mails through it, explained step by step"
	@echo "make gateway the mail gateway, to write and read certified mails in a browser"
	@echo "make test    all tests, as root: some have hosts and disks of their own"
	@echo "make build   all programs, in $(TARGET)/debug"
	@echo "make lint    formatting, clippy, licenses, duplicates, and who may name which library"
	@echo "make bench   throughput, overload and growth, beside etcd: writes docs/performance.md; takes about an hour"
	@echo "make deb     the Debian package, in target/debian"
	@echo "make docs    the API documentation, in $(TARGET)/doc"

setup:
	@tools/setup

# One profile for demo and tests, so that nothing is compiled twice, and what is shown is what was tested.
build: setup
	$(CARGO) build --locked --workspace --bins

# Without the gateway. With --workspace, the libraries get the same features as in `make build`.
demo: setup
	$(CARGO) build --locked --workspace --bin fairpost --bin fairpostd --bin fairpostctl
	$(TARGET)/debug/fairpost demo

gateway: build
	$(TARGET)/debug/fairpost-gateway demo

test: setup
	tools/setup test
	tools/test

lint: setup
	$(CARGO) fmt --all --check
	$(CARGO) clippy --locked --workspace --all-targets -- -D warnings
	tools/check-deps
	tools/check-python

# Alone on the machine, please. What is measured is what ships: the release profile.
bench: setup
	tools/setup bench
	$(CARGO) build --locked --release --workspace --bins --example etcd_load --example fill --example sections
	tools/bench

docs: setup
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --locked --workspace --no-deps

# What ships: the release profile.
deb: setup
	tools/setup deb
	$(CARGO) build --locked --release --workspace --bins
	tools/deb release
