# Targets for developers and CI. Set-up steps run once; their stamp files are in build/.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DELETE_ON_ERROR:

VERSION ?= $(file <cmd/tierfs/VERSION)
# -trimpath lets clones in different directories share the build cache.
export GOFLAGS := $(GOFLAGS) -trimpath
# grpcnotrace saves 15 MB. See the package comment of internal/objstore/gcs.
GOFLAGS_BUILD := -tags grpcnotrace -ldflags "-s -w -X main.version=$(VERSION)"

# The build tags of the tests that `make test-unit` leaves out. See scripts/test.sh.
SUITES := system,ci,nightly

KAFKA_JARS := build/kafka/libs
# `make test-kafka JDK=DIR` runs the classes on any JDK that a broker supports, and the oldest is 17.
JAVAC_FLAGS := --release 17
DRIVER_SRC := $(wildcard integration/internal/kafkaserver/driver/*.java)
VERSITYGW := internal/objstore/s3/s3test/versitygw
# The linter is a module of its own, so that its dependencies are not those of tierfs.
LINTER := internal/tools/lint

.PHONY: build compiled reference setup lint lint-clients test-unit test-unprivileged test test-ci test-all ci test-kernels test-systemd test-kubernetes test-stores test-cloud test-iggy demo status-page bench bench-cold soak fuzz clean packages test-packages release publish

# The binary is built without cgo, so it needs no libc.
build:
	CGO_ENABLED=0 go build $(GOFLAGS_BUILD) -o bin/tierfs ./cmd/tierfs

# Regenerates the parts of docs/reference that come from the code.
reference:
	go test -count=1 -run '^Test(Reference|JSONReports)$$' ./cmd/tierfs -write-reference

compiled:
	go build ./...

# Installs Debian packages, Kafka's jars, the client driver with a class archive, an S3 server, an
# Azure Blob Storage emulator, promtool, DuckDB, and other Kafka client libraries.
setup: build/packages.stamp build/kafka/libs.stamp build/kafka/archive.stamp build/versitygw build/azurite.stamp build/promtool build/duckdb build/clients/classes.stamp
	@[ -e build/kafka/classes.jsa ] || echo "note: Kafka's class archive could not be created, so the tests run" \
		"more slowly without it; to try again, remove build/kafka/archive.stamp" >&2

build/packages.stamp: scripts/packages.sh | build/java.stamp
	@mkdir -p $(@D)
	scripts/packages.sh
	@touch $@

# The minimum for running Kafka.
build/java.stamp: scripts/packages.sh
	@mkdir -p $(@D)
	scripts/packages.sh java
	@touch $@

# Programs that only the benchmarks use, for comparison.
build/bench-packages.stamp: scripts/packages.sh
	@mkdir -p $(@D)
	scripts/packages.sh bench
	@touch $@

build/rclone.stamp: scripts/stores.sh
	scripts/stores.sh build/rclone rclone
	@touch $@

build/kafka/libs.stamp: integration/internal/kafkaserver/pom.xml scripts/kafka.sh | build/java.stamp
	@mkdir -p $(@D)
	scripts/kafka.sh $(KAFKA_JARS)
	@touch $@

# The previous major version, for the tests of attach.
build/kafka-3.9.stamp: integration/internal/kafkaserver/pom.xml scripts/kafka.sh | build/java.stamp
	scripts/kafka.sh build/kafka-3.9 3.9.1
	@touch $@

# Applications that read through the read replica in its tests.
APPLICATIONS := build/spark.stamp build/mirror-maker.stamp
$(APPLICATIONS): build/%.stamp: scripts/applications.sh integration/readbucket/testdata/pom.xml | build/java.stamp
	scripts/applications.sh build/$* $*
	@touch $@

# A KDC, for the test of GSSAPI.
build/kerberos.stamp: scripts/packages.sh | build/packages.stamp
	scripts/packages.sh kerberos
	@touch $@

build/kafka/classes.stamp: $(DRIVER_SRC) build/kafka/libs.stamp
	@rm -rf build/kafka/classes
	javac $(JAVAC_FLAGS) -Xlint:all,-serial,-processing -Werror -cp '$(KAFKA_JARS)/*' -d build/kafka/classes $(DRIVER_SRC)
	jar --create --file build/kafka/driver.new -C build/kafka/classes .
	mv build/kafka/driver.new build/kafka/driver.jar
	@touch $@

# With the class archive, a JVM starts in about two thirds of the time. The tests also run without it.
build/kafka/archive.stamp: build/kafka/classes.stamp scripts/kafka-archive.sh
	scripts/kafka-archive.sh build/kafka || rm -f build/kafka/classes.jsa
	@touch $@

build/versitygw: $(wildcard $(VERSITYGW)/*)
	go build -C $(VERSITYGW) -o $(CURDIR)/$@ .

build/azurite.stamp: scripts/azurite.sh | build/packages.stamp
	scripts/azurite.sh build/azurite
	@touch $@

build/promtool: scripts/promtool.sh | build/packages.stamp
	scripts/promtool.sh $@

build/duckdb: scripts/duckdb.sh | build/packages.stamp
	scripts/duckdb.sh $@

build/clients.stamp: scripts/clients.sh | build/packages.stamp
	scripts/clients.sh build/clients
	@touch $@

build/clients/classes.stamp: $(wildcard integration/internal/clients/*.java) build/clients.stamp build/kafka/libs.stamp
	javac $(JAVAC_FLAGS) -Xlint:all,-processing -Werror -cp '$(KAFKA_JARS)/*' -d build/clients/classes $(filter %.java,$^)
	@touch $@

lint: build/packages.stamp lint-clients
	@unformatted=$$(find . -path ./build -prune -o -name '*.go' -print0 | xargs -0 gofmt -l); \
	if [ -n "$$unformatted" ]; then echo "not formatted by gofmt:"; echo "$$unformatted"; exit 1; fi
	find .ci integration packaging scripts -type f \( -name '*.sh' -o -path .ci/run \) -print0 | xargs -0 shellcheck -x
	go build -C $(LINTER) -buildvcs=false -o $(CURDIR)/build/lint . # a new stamp would invalidate vet's cache
	go vet -vettool=$(CURDIR)/build/lint -tags $(SUITES) ./... # all checks of vet and staticcheck
	go vet -vettool=$(CURDIR)/build/lint -tags kubernetes ./integration/kubernetes
	go vet -vettool=$(CURDIR)/build/lint -tags $(SUITES),stores ./cmd/tierfs
	go vet -vettool=$(CURDIR)/build/lint -tags $(SUITES),iggyserver ./integration/iggy
	go vet -C $(LINTER) -vettool=$(CURDIR)/build/lint .
	go test -C $(LINTER) -count=1 .
	go test -count=1 ./internal/tools/imports # the test cache does not track what `go list` reads

# The Python and JavaScript programs of the tests.
lint-clients: build/clients.stamp
	build/clients/python/bin/ruff check --no-cache integration/internal/clients
	build/clients/python/bin/ruff format --no-cache --check integration/internal/clients
	PYTHONPATH=build/clients/python python3 -m mypy --strict --cache-dir=/dev/null integration/internal/clients/*.py
	node build/clients/node_modules/typescript/bin/tsc --project integration/internal/clients

# The tests without a build tag. They need only Go, and no privilege. Many of them wait, so more
# packages run at a time than there are cores. GOGC saves CPU time in the linker and in the tests.
test-unit:
	GOGC=400 RAPID_SEED=$${RAPID_SEED:-1} go test -vet=off -p $$(($$(nproc) + 2)) ./...
	go test -vet=off -count=1 ./internal/tools/imports # as in lint

# The same tests as the user nobody, for whom only /tmp is certain to be accessible.
test-unprivileged: build/packages.stamp
	TMPDIR=/tmp scripts/sandbox.sh --memory scripts/unprivileged.sh $(MAKE) test-unit

# Those and the tests with the tag system, including a real mount under a real Kafka. On a new machine
# the set-up mostly waits for downloads, so the code is compiled at the same time.
test:
	@$(MAKE) --no-print-directory -j3 setup compiled
	scripts/sandbox.sh --no-flush scripts/test.sh default

# The tests with the tag ci, and the race detector on the data path.
test-ci: setup
	scripts/sandbox.sh --no-flush scripts/test.sh ci

# Every test that needs only `make setup`, with fixed seeds.
# PART=a,b selects parts. See scripts/test-all.sh.
test-all: setup build/kafka-3.9.stamp build/kerberos.stamp $(APPLICATIONS)
	@scripts/test-all.sh '$(PART)'

# The checks that must pass before a change is merged.
ci:
	.ci/run

# Tests on Debian's kernels in virtual machines, and under three versions of systemd. Without KVM the
# machines are emulated, which takes hours on two busy cores.
test-kernels: build/kernels.stamp build/systemd.stamp
	TIERFS_KERNELS=$(CURDIR)/build/kernels TIERFS_SYSTEMD_ROOT=$(CURDIR)/build/systemd \
		scripts/sandbox.sh go test -tags $(SUITES) -count=1 -timeout 6h -v ./integration/kernels

# Only the tests of the units, under this machine's systemd and under versions 254 and 257. They need no virtual machine.
test-systemd: build/packages.stamp build/systemd.stamp
	TIERFS_SYSTEMD_ROOT=$(CURDIR)/build/systemd scripts/sandbox.sh go test -tags $(SUITES) -count=1 -v -run 'UnderSystemd' ./integration/kernels

# The Helm chart, the StatefulSet and compose.yaml, on a Kubernetes of one node. See scripts/kubernetes.sh.
test-kubernetes: build/kubernetes.stamp build/kubernetes-packages.stamp build/kafka/archive.stamp build/versitygw
	scripts/sandbox.sh --no-flush scripts/kubernetes.sh

# This step has no prerequisite to install, so it reports a missing micromamba or cgroup v1 at once.
build/kubernetes.stamp: scripts/kubernetes.sh
	scripts/kubernetes.sh install
	@touch $@

build/kubernetes-packages.stamp: scripts/packages.sh | build/packages.stamp
	scripts/packages.sh kubernetes
	@touch $@

# The store contract and the life cycle of a volume, against MinIO, SeaweedFS, Ceph and `rclone serve s3`.
test-stores: build/stores.stamp
	TIERFS_TEST_STORES=$(CURDIR)/build/stores scripts/sandbox.sh --no-flush go test -tags $(SUITES),stores -count=1 -timeout 30m -run TestRealStores ./cmd/tierfs

# The store contract, and a real Kafka with the backup and an attach, against the caller's bucket:
# STORE=s3://BUCKET/PREFIX, gs://... or az://... It writes only below a new prefix, and deletes that.
test-cloud: build/kafka/classes.stamp
	@scripts/sandbox.sh go run ./integration/cloud "$${STORE-}"

# The tests that docs/internals/kafka-assumptions.md names, on the JDK in the directory JDK, or else
# on the one in PATH. The set-up always uses the one in PATH. KAFKA_LIBS=DIR runs the brokers from the
# jars in DIR, which the set-up never changes.
.PHONY: test-kafka
BROKER_JARS = $(or $(KAFKA_LIBS),$(KAFKA_JARS))
KAFKA_TESTS := TestEveryClient|TestLateSends|TestLateSendsOfAFollower|TestLateSendsOfASlowStore|TestLateSendsOverAnUpgrade|TestLateSendsWithoutPrivilege|TestNoReadFails|TestProducersDoNotWaitForTheStore|TestShareGroupLosesOneDelivery|TestStoreOutage
# Kafka 3 has no share groups.
KAFKA_SKIP = $(if $(wildcard $(BROKER_JARS)/kafka_*-3.*.jar),-skip '^TestShareGroup')
JDK_BIN = $(if $(JDK),$(shell realpath -m -- '$(JDK)')/bin/)
test-kafka: setup
	'$(JDK_BIN)java' -version
	@ls '$(BROKER_JARS)'/kafka_*.jar
	PATH="$(if $(JDK),$(JDK_BIN):)$$PATH" TIERFS_TEST_KAFKA_LIBS='$(KAFKA_LIBS)' \
		scripts/sandbox.sh --no-flush go test -tags $(SUITES) -count=1 -p 1 -timeout $(if $(TIERFS_SOAK),4h,60m) \
		-run '^($(KAFKA_TESTS))$$' $(KAFKA_SKIP) ./integration/coldread ./integration/tiering

# The Iggy scenarios against a real server, which the caller supplies, instead of the simulator.
test-iggy:
	@[ -f '$(IGGY_SERVER)' ] && [ -x '$(IGGY_SERVER)' ] || { \
		echo "IGGY_SERVER='$(IGGY_SERVER)' is not a program; run: make test-iggy IGGY_SERVER=/path/to/iggy-server" >&2; exit 2; }
	TIERFS_TEST_IGGY_SERVER="$$(realpath -- '$(IGGY_SERVER)')" scripts/sandbox.sh --no-flush go test -tags $(SUITES),iggyserver -count=1 -timeout 30m ./integration/iggy

build/stores.stamp: scripts/stores.sh scripts/ceph.sh | build/packages.stamp
	scripts/stores.sh build/stores
	scripts/ceph.sh build/stores/ceph
	@touch $@

build/systemd.stamp: scripts/systemd.sh
	scripts/systemd.sh build/systemd
	@touch $@

build/kernels.stamp: scripts/kernels.sh scripts/packages.sh
	@mkdir -p $(@D)
	scripts/packages.sh kernels
	scripts/kernels.sh build/kernels
	@touch $@

# Adopts a broker's directory in place, tiers and evicts its segments, and reads them back. The demo
# needs Java and Kafka's jars, and leaves nothing else behind.
demo: build/kafka/classes.stamp
	@scripts/sandbox.sh go run ./integration/demo

# The README's picture: the status page of a real mount under a real broker.
status-page: build/kafka/classes.stamp build/versitygw
	scripts/packages.sh browser
	scripts/sandbox.sh go run ./integration/statuspage docs/status-page.png

# The default benchmarks, in less than 15 minutes, as a Markdown table on stdout. GROUPS=a,b or
# GROUPS=all selects others, and BENCHFLAGS=-help lists them. GROUPS must follow the word make,
# because bash does not export a variable of that name. JUICEFS, GEESEFS, MOUNTPOINT_S3 and IGGY_SERVER
# name the binaries of further programs. See docs/reference/benchmarks.md.
bench: build/rclone.stamp setup build/bench-packages.stamp
	@scripts/sandbox.sh go run ./integration/bench -only '$(GROUPS)' \
		-juicefs '$(JUICEFS)' -geesefs '$(GEESEFS)' -mountpoint-s3 '$(MOUNTPOINT_S3)' -iggy '$(IGGY_SERVER)' $(BENCHFLAGS)

# Only cold reads, compared with raw GETs, other programs that mount the store, and local data.
bench-cold: GROUPS = cold-fio,cold-parallel,cold-consumer,cold-partitions,cold-times,cold-cached,cold-backfill
bench-cold: bench

# Every fuzz target for a minute; all interleavings of the race tests; the integration tests with
# longer outages, more rounds and every kind of disk; the store contract under the race detector and
# against one more emulator; a sweep over a million objects; 20,000 seeds of the disaster model; and
# the accident model's enumeration. Each run has a new seed, unless SEED=N repeats one.
SEED := $(shell echo $$SRANDOM)
soak: export TIERFS_TEST_SEED := $(SEED)
soak: setup build/kafka-3.9.stamp build/kerberos.stamp $(APPLICATIONS) fuzz
	@echo "== make soak SEED=$(SEED)"
	TIERFS_SOAK=1 scripts/sandbox.sh go test -tags $(SUITES) -race -count=1 -timeout 60m ./internal/volume/... ./internal/coldread ./upload ./upload/evict ./upload/loop ./fs ./fs/fusedev ./internal/daemon/supervisor ./fs/session
	scripts/sandbox.sh go test -tags $(SUITES) -race -count=1 -timeout 60m ./chunkcache -run TestModel -rapid.checks=1000
	TIERFS_SOAK=1 TIERFS_FS_TEST_WRITES=writeback scripts/sandbox.sh go test -tags $(SUITES) -race -count=1 -timeout 60m ./fs
	TIERFS_SOAK=1 TIERFS_RACE=1 scripts/sandbox.sh go test -tags $(SUITES) -count=1 -p 1 -timeout 5h -v ./integration/{mount,tiering,coldread,takeover,cluster,recovery,compat,readbucket}
	TIERFS_SOAK=1 scripts/sandbox.sh go test -tags $(SUITES) -count=1 -timeout 120m -v -run 'TestTakeover$$' ./integration/takeover
	scripts/sandbox.sh go test -race -count=1 -timeout 60m -tags $(SUITES),soak ./internal/objstore/... ./internal/recovery/attach ./cmd/tierfs/bench ./cmd/tierfs/estimate ./upload/backup/clusterwatch ./internal/daemon/process ./internal/daemon/volumeops ./internal/daemon ./internal/broker/kafkaclient ./internal/daemon/storeconn ./cmd/tierfs
	TIERFS_SOAK=1 scripts/sandbox.sh go test -tags $(SUITES) -count=1 -timeout 60m -v ./integration/crash ./integration/powercut
	TIERFS_SOAK=1 scripts/sandbox.sh go test -tags $(SUITES) -count=1 -timeout 60m -v ./integration/iggy
	TIERFS_SOAK=1 go test -tags $(SUITES) -count=1 -timeout 20m -v -run TestMillion ./internal/volume/sweep
	TIERFS_SOAK=1 go test -tags $(SUITES) -count=1 -timeout 60m ./internal/bucket/share
	TIERFS_SOAK=1 scripts/sandbox.sh --memory go test -tags $(SUITES) -count=1 -timeout 20m -v ./upload/backup
	TIERFS_SOAK=1 scripts/sandbox.sh --memory go test -tags $(SUITES) -count=1 -timeout 180m ./internal/suites/disaster
	scripts/sandbox.sh --memory go test -tags $(SUITES) -count=1 -timeout 90m ./internal/suites/accident
	scripts/sandbox.sh --no-flush go test -tags $(SUITES) -count=1 -timeout 60m ./integration/accident

# A deb, an rpm, a tar.gz and a container image for each of ARCHS, in build/dist.
packages:
	rm -rf build/dist
	VERSION=$(VERSION) packaging/build.sh build/dist $(or $(ARCHS),amd64 arm64)

# The packages and images, with the Helm chart, the release notes and checksums.
release: packages
	packaging/release.sh build/dist $(VERSION)

# Builds the release of the tagged commit, and publishes it with the GitHub CLI.
publish:
	@git tag --points-at HEAD | grep -qxF 'v$(VERSION)' && [ -z "$$(git status --porcelain)" ] || { \
		echo "make publish needs a clean checkout of the tag v$(VERSION); see CONTRIBUTING.md" >&2; exit 2; }
	$(MAKE) release
	gh release create v$(VERSION) --verify-tag $(if $(findstring -,$(VERSION)),--prerelease) \
		--notes-file build/dist/NOTES.md build/dist/tierfs* build/dist/SHA256SUMS

# Installs, upgrades and removes the packages on copies of this machine, runs the arm64 binaries, and
# tests `go install`.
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
