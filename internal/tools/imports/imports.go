// Package imports defines the layers of this module. Its test compares the imports of every Go file
// with them.
//
// A package may import only packages of lower layers. Packages in the same layer are independent of
// each other, so each can be read, tested and replaced on its own.
package imports

// layers lists the packages by their path within the module, lowest layer first. A package that is
// missing here fails the test.
var layers = [][]string{
	{"internal/testutil/wait"},
	{"internal/testutil/serial", "internal/testutil/texttest"},
	{"internal/base/alert", "internal/base/text"},
	{"internal/base/truststore"},
	{"internal/testutil/rapidtest", "internal/testutil/disktest", "internal/testutil/kafkacalls", "internal/tools/lint", "internal/tools/manual", "internal/tools/released", "internal/tools/testrules", "internal/suggest", "internal/sys"},
	{"internal/store/lifecycle"},
	{"internal/barchart", "internal/kafkaaddr", "internal/kafkabatch"},
	{"metrics", "durable", "handle", "mountinfo", "integration/child"},
	{"segment", "internal/pagedrop", "internal/session", "internal/reserve", "internal/retention", "internal/cgroup", "internal/deadmount", "internal/flusher", "internal/testutil/testserver"},
	{"segment/segmenttest", "internal/testutil/realstores", "internal/testutil/fakekafka", "holder", "internal/container"},
	{"internal/testutil/shifttest"},
	{"internal/kafkalog"},
	{"layout"},
	{"objstore", "internal/reassignment"},
	{"objstore/wire", "objstore/storetest", "objstore/proxytest", "objstore/s3/s3test", "objstore/gcs/gcstest", "objstore/azure/form"},
	{"objstore/azure/azuretest", "objstore/gcs/form", "objstore/location"},
	{"objstore/azure", "objstore/dirstore", "objstore/gcs", "objstore/s3", "objstore/sim"},
	{"internal/backend"},
	{"objstore/backend"},
	{"marker", "internal/objread", "internal/rotation", "internal/storevalue"},
	{"internal/keyring"},
	{"internal/remote/codec"},
	{"internal/envelope", "internal/share"},
	{"internal/source"},
	{"internal/keystore"},
	{"internal/iggylog", "internal/tail", "internal/attachplan", "chunkcache", "internal/clusterstate"},
	{"internal/remote", "internal/tail/tailtest"},
	{"internal/catalog/catalogtest", "internal/remote/remotetest"},
	{"tier/tiertest", "internal/catalog"},
	{"internal/bucketfs", "internal/inventory", "internal/loggap", "internal/seed"},
	{"internal/coldread", "internal/deletion", "internal/hedge", "internal/sweep"},
	{"internal/keepdeleted", "internal/ownership"},
	{"tier", "internal/check"},
	{"internal/testutil/replicatest", "internal/redundancy", "internal/silent"},
	{"internal/restore", "internal/replica"},
	{"upload", "fs"},
	{"internal/backup", "internal/gc"},
	{"internal/backup/backuptest"},
	{"internal/attachdir"},
	{"internal/testutil/deletedtest", "internal/testutil/encodedtest", "internal/testutil/attachedtest"},
	{"config"},
	{"internal/kafkaconn"}, // above config and the core, because franz-go is slow to compile
	{"internal/clusterwatch"},
	{"admin", "internal/estimate"},
	{"internal/cachectl", "internal/health", "internal/history"},
	{"internal/bench"},
	{"internal/exitcode", "internal/human", "internal/openfiles"},
	{"internal/kafkainfo", "internal/settings"},
	{"internal/crashpoint", "internal/logging", "internal/manpage", "internal/reasons"},
	{"internal/background", "internal/preflight", "internal/storeconn"},
	{"internal/attach", "internal/checkrun", "internal/doctor", "internal/records"},
	{"internal/daemon", "internal/testutil/disastertest"},
	{"cmd/tierfs"},
	{"integration/ledger", "integration/proxy"},
	{"integration/daemon", "integration/kafka", "integration/loopdisk"},
	{"integration/clients", "integration/rig", "integration/iggybroker"},
	{"integration", "integration/bench", "integration/crash", "integration/demo", "integration/kernels", "integration/kernels/guest", "integration/kubernetes", "integration/powercut"},
	{"internal/tools/imports"},
}

// onlyFor maps a third-party module to the only packages that may import it.
var onlyFor = map[string][]string{
	"github.com/hanwen/go-fuse/":          {"fs", "internal/bucketfs", "integration/loopdisk"},
	"github.com/aws/":                     {"objstore/s3", "objstore/s3/s3test", "internal/testutil/realstores"},
	"github.com/Azure/":                   {"objstore/azure"},
	"cloud.google.com/":                   {"objstore/gcs"},
	"github.com/prometheus/client_golang": {"metrics", "admin", "internal/daemon", "cmd/tierfs"},
	"github.com/BurntSushi/toml":          {"config"},
	"github.com/twmb/franz-go":            {"internal/kafkaconn", "internal/clusterwatch", "internal/attach", "internal/records", "internal/testutil/fakekafka", "integration", "integration/bench", "integration/clients", "integration/demo", "integration/kubernetes", "integration/ledger"},
	"github.com/spf13/cobra":              {"cmd/tierfs"},
}

// testOnly lists the packages that must not be linked into the program, in addition to everything
// below integration, internal/testutil and internal/tools.
var testOnly = []string{
	"internal/backup/backuptest",
	"internal/catalog/catalogtest",
	"internal/remote/remotetest",
	"internal/tail/tailtest",
	"objstore/azure/azuretest",
	"objstore/backend", // released, and links objstore/sim
	"objstore/gcs/gcstest",
	"objstore/proxytest",
	"objstore/s3/s3test",
	"objstore/sim",
	"objstore/storetest",
	"segment/segmenttest",
	"tier/tiertest",
}
