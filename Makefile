# Everything a developer or a CI machine needs. Set-up steps are done once; their stamps lie under build/.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DELETE_ON_ERROR:

VERSION ?= $(file <cmd/tierfs/VERSION)
# Without the path of this directory, so that another clone need not compile everything again.
export GOFLAGS := $(GOFLAGS) -trimpath
GOFLAGS_BUILD := -ldflags "-s -w -X main.version=$(VERSION)"

KAFKA_LIBS := build/kafka/libs
DRIVER_SRC := $(wildcard integration/kafka/driver/*.java)
VERSITYGW := objstore/s3/s3test/versitygw

.PHONY: build compiled setup lint test faults race ci test-kernels test-systemd demo bench bench-cold soak fuzz clean packages test-packages

# Without C, so that it runs with every libc, or none.
build:
	CGO_ENABLED=0 go build $(GOFLAGS_BUILD) -o bin/tierfs ./cmd/tierfs

compiled:
	go build ./...

# Packages, Kafka's jars, the compiled client driver and an archive of their loaded classes, an S3 server, an emulator of Azure Blob Storage, and a tool that checks alert rules.
setup: build/packages.stamp build/kafka/libs.stamp build/kafka/archive.stamp build/versitygw build/azurite.stamp build/promtool

build/packages.stamp: scripts/packages.sh | build/java.stamp
	@mkdir -p $(@D)
	scripts/packages.sh
	@touch $@

# What is enough to run a Kafka.
build/java.stamp: scripts/packages.sh
	@mkdir -p $(@D)
	scripts/packages.sh java
	@touch $@

# Programs that tierfs is only compared with.
build/bench-packages.stamp: scripts/packages.sh
	@mkdir -p $(@D)
	scripts/packages.sh bench
	@touch $@

build/kafka/libs.stamp: integration/kafka/pom.xml scripts/kafka.sh | build/java.stamp
	@mkdir -p $(@D)
	scripts/kafka.sh $(KAFKA_LIBS)
	@touch $@

build/kafka/classes.stamp: $(DRIVER_SRC) build/kafka/libs.stamp
	@rm -rf build/kafka/classes
	javac -Xlint:all,-serial,-processing -Werror -cp '$(KAFKA_LIBS)/*' -d build/kafka/classes $(DRIVER_SRC)
	jar --create --file build/kafka/driver.new -C build/kafka/classes .
	mv build/kafka/driver.new build/kafka/driver.jar
	@touch $@

# With it a JVM starts in about two thirds of the time.
build/kafka/archive.stamp: build/kafka/classes.stamp scripts/kafka-archive.sh
	scripts/kafka-archive.sh build/kafka
	@touch $@

build/versitygw: $(wildcard $(VERSITYGW)/*)
	go build -C $(VERSITYGW) -o $(CURDIR)/$@ .

build/azurite.stamp: scripts/azurite.sh | build/packages.stamp
	scripts/azurite.sh build/azurite
	@touch $@

build/promtool: scripts/promtool.sh
	scripts/promtool.sh $@

lint: build/packages.stamp
	@unformatted=$$(find . -path ./build -prune -o -name '*.go' -print0 | xargs -0 gofmt -l); \
	if [ -n "$$unformatted" ]; then echo "not formatted by gofmt:"; echo "$$unformatted"; exit 1; fi
	go build -o build/lint ./internal/tools/lint
	go vet -vettool=$(CURDIR)/build/lint ./... # all checks of vet and staticcheck
	go test -count=1 ./internal/tools/imports ./internal/tools/lint ./internal/tools/released # -count=1: the cache of results does not know what `go list` reads
	go test -run TestReleased ./cmd/tierfs

# All tests but the next ones, up to a real mount under a real Kafka. On a new machine much of the set-up waits for registries: compile meanwhile.
test:
	@$(MAKE) --no-print-directory -j3 setup compiled
	scripts/sandbox.sh --no-flush scripts/test.sh

# What happens when disks, stores, processes and machines fail.
faults: setup
	scripts/sandbox.sh --no-flush scripts/faults.sh

# The same code under the race detector, which makes it several times as slow.
race: setup
	scripts/sandbox.sh --no-flush scripts/race.sh

# What has to be green before a change is on main.
ci:
	.ci/run

# What must hold on every kernel and under every systemd, on Debian's kernels in virtual machines and with three versions of systemd. Where KVM does not work the
# machines are emulated, which takes hours on two busy cores.
test-kernels: build/kernels.stamp build/systemd.stamp
	TIERFS_KERNELS=$(CURDIR)/build/kernels TIERFS_SYSTEMD_ROOT=$(CURDIR)/build/systemd \
		scripts/sandbox.sh go test -count=1 -timeout 6h -v ./integration/kernels

# Only the tests of the units, under this machine's systemd and under versions 254 and 257. They need no virtual machine.
test-systemd: build/packages.stamp build/systemd.stamp
	TIERFS_SYSTEMD_ROOT=$(CURDIR)/build/systemd scripts/sandbox.sh go test -count=1 -v -run 'UnderSystemd' ./integration/kernels

build/systemd.stamp: scripts/systemd.sh
	scripts/systemd.sh build/systemd
	@touch $@

build/kernels.stamp: scripts/kernels.sh scripts/packages.sh
	@mkdir -p $(@D)
	scripts/packages.sh kernels
	scripts/kernels.sh build/kernels
	@touch $@

# The story in words: a broker's directory adopted in place, tiered, evicted, read back. Leaves nothing behind, but needs Java and Kafka's jars.
demo: build/kafka/classes.stamp
	@scripts/sandbox.sh go run ./integration/demo

# All benchmarks, as a Markdown table on stdout. docs/benchmarks.md shows one run.
bench: setup build/bench-packages.stamp
	@scripts/sandbox.sh go run ./integration/bench

# Only cold reads: against GETs of the same store by hand, other programs that mount it, and local data.
bench-cold: setup build/bench-packages.stamp
	@scripts/sandbox.sh go run ./integration/bench -only cold,cold-fio,cold-cost,cold-seek,cold-cached,cold-mounts,cold-consumer,cold-backfill -chart

# Every fuzz target for a minute, the races with all of their interleavings, the integration tests with longer outages, more rounds
# and every kind of disk, the contract of the stores with the race detector and against one more emulator, a sweep over a million objects,
# and 20,000 seeds of the model test of disasters.
soak: setup fuzz
	TIERFS_SOAK=1 scripts/sandbox.sh go test -race -count=1 -timeout 60m ./tier ./upload ./fs ./holder ./internal/session
	scripts/sandbox.sh go test -race -count=1 -timeout 60m ./chunkcache -run TestModel -rapid.checks=1000
	TIERFS_SOAK=1 TIERFS_FS_TEST_WRITES=writeback scripts/sandbox.sh go test -race -count=1 -timeout 60m ./fs
	TIERFS_SOAK=1 TIERFS_RACE=1 scripts/sandbox.sh go test -count=1 -timeout 120m -v ./integration
	TIERFS_SOAK=1 scripts/sandbox.sh go test -count=1 -timeout 120m -v -run 'TestTakeover$$' ./integration
	scripts/sandbox.sh go test -race -count=1 -timeout 20m -tags=soak ./objstore/... ./cmd/tierfs
	TIERFS_SOAK=1 scripts/sandbox.sh go test -count=1 -timeout 60m -v ./integration/crash ./integration/powercut
	TIERFS_SOAK=1 scripts/sandbox.sh go test -count=1 -timeout 60m -v ./integration/iggybroker
	TIERFS_SOAK=1 go test -count=1 -timeout 20m -v -run TestMillion ./internal/sweep
	TIERFS_SOAK=1 scripts/sandbox.sh --memory go test -count=1 -timeout 180m ./internal/testutil/disastertest

# A deb, an rpm, a tar.gz and a container image for each of ARCHS, in build/dist.
packages:
	rm -rf build/dist
	VERSION=$(VERSION) packaging/build.sh build/dist $(or $(ARCHS),amd64 arm64)

# Installs, upgrades and removes them on copies of this machine, runs those for arm64, and installs by `go install`.
test-packages: packages build/packaging.stamp
	cd packaging/packager && go vet . && go test .
	rm -rf build/dist-old
	VERSION=0.0.1 SOURCE_DATE_EPOCH=0 KINDS=deb,rpm packaging/build.sh build/dist-old amd64
	scripts/sandbox.sh packaging/test.sh build/dist-old build/dist
	scripts/sandbox.sh packaging/goinstall.sh

build/packaging.stamp: scripts/packages.sh
	@mkdir -p $(@D)
	scripts/packages.sh packaging
	@touch $@

# Each fuzz target for FUZZTIME. Their seeds run in `make test`.
fuzz: build/packages.stamp
	scripts/sandbox.sh scripts/fuzz.sh $(or $(FUZZTIME),60s)

clean:
	rm -rf bin build
