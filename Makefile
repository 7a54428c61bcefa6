# The entry points. The work is done in scripts/ or by cargo.
# A Rust toolchain that is installed but not in PATH is found too.
export PATH := $(PATH):$(HOME)/.cargo/bin

.DEFAULT_GOAL := help
.PHONY: help build dist release run test check lint audit format fix fuzz bench doc soak image up down test-cluster test-containers test-release

# Hands a variable of make's command line to a script. The environment does not count, because many CI systems set names such as IMAGE.
given = $(if $(filter command line,$(origin $(1))),$(2)='$(subst ','\'',$(or $($(1)),$(error $(1) is empty)))' )
ready = $(call given,IMAGE,THALWEG_READY_IMAGE)$(call given,ARCHIVE,THALWEG_ARCHIVE)
# With the wrapper of scripts/dev/test, so that both run the same build of it.
xtask = . scripts/lib/shared-build.sh && cargo xtask

help: ## Show this list.
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-15s %s\n", $$1, $$2 }' Makefile

run: ## Build without optimisation and start a server to try out.
	scripts/demo

build: ## Build the optimised binary, target/release/thalweg.
	scripts/install-build-tools
	cargo build --release --locked -p thalweg

dist: ## Pack the optimised binary as a .tar.gz in target/dist.
	scripts/dev/dist

release: ## Make every file of a release in target/release-files. ARCHITECTURES=x86_64 makes only that one.
	$(call given,ARCHITECTURES,THALWEG_ARCHITECTURES)scripts/dev/release

test: ## Run all tests, including those with real Kafka clients.
	scripts/dev/test

check: ## Check formatting, layers, lints and docs.
	cargo fmt --all -- --check
	$(xtask) layers
	$(xtask) tidy
	scripts/dev/build-all --deny-warnings

lint: ## Check what is not Rust: protobuf files, scripts, samples.
	scripts/dev/lint

audit: ## Check third-party crates for vulnerabilities and licences.
	scripts/dev/audit

format: ## Format the code.
	cargo fmt --all

fix: ## Also apply clippy's suggestions, which takes a build of its own.
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all

fuzz: ## Fuzz TARGET=name (or all) for SECONDS=60.
	scripts/dev/fuzz $(or $(TARGET),list) $(SECONDS)

bench: ## Measure throughput, latency and CPU beside Apache Kafka.
	scripts/dev/bench

doc: ## Build the API documentation, and check its links.
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps

soak: ## Run the slow tests, and the simulators for SECONDS=600. PARTS=name runs only some.
	scripts/dev/soak $(or $(SECONDS),600) $(PARTS)

image: ## Build the container image thalweg:latest. IMAGE=name or ARCHIVE=file takes a ready one.
	$(ready)scripts/cluster image

up: ## Start a cluster in containers, with Kafka on port 9092. SECURE=1 adds TLS and authentication, BUCKET=1 a bucket. IMAGE=name or ARCHIVE=file runs a ready image.
	$(ready)$(if $(SECURE),THALWEG_SECURE=$(SECURE) )$(if $(BUCKET),THALWEG_BUCKET=$(BUCKET) )scripts/cluster up

down: ## Stop that cluster and keep its data.
	scripts/cluster down

test-cluster: ## Run the cross-service test on that cluster. FOR=5m keeps a checked load going.
	scripts/compose run --rm test$(if $(FOR), --for '$(FOR)')

test-containers: ## Break, scale and restart a container cluster under load.
	scripts/dev/test-containers

test-release: ## Make a release, and try its files as their users would. It takes ARCHITECTURES too.
	$(call given,ARCHITECTURES,THALWEG_ARCHITECTURES)scripts/dev/test-release
