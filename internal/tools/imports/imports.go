// Package imports holds the order in which the packages of this module may import each other. It has no other content: its
// test reads the imports of every Go file of the module and compares them with the order below.
//
// The rule: a package imports only packages that stand on a lower floor. Two packages on one floor never see each other, so
// a floor can be read, tested and replaced without its neighbours.
package imports

// floors lists the packages by their path within the module, ground floor first. A package that is missing here fails
// the test until it has been given its place.
var floors = [][]string{
	{"internal/testutil/wait"},
	{"internal/testutil/serial"},
	{"internal/testutil/rapidtest", "internal/testutil/disktest", "internal/testutil/kafkacalls", "internal/tools/lint", "internal/tools/manual", "internal/tools/released", "internal/suggest", "internal/sys"},
	{"internal/barchart", "internal/kafkabatch"},
	{"metrics", "durable", "handle", "mountinfo", "integration/child"},
	{"segment", "internal/session", "internal/reserve", "internal/retention", "internal/cgroup", "internal/flusher", "internal/testutil/testserver"},
	{"segment/segmenttest", "holder"},
	{"internal/kafkalog"},
	{"layout"},
	{"objstore", "internal/reassignment"},
	{"objstore/wire", "objstore/storetest", "objstore/proxytest", "objstore/s3/s3test", "objstore/gcs/gcstest", "objstore/azure/form"},
	{"objstore/azure/azuretest", "objstore/gcs/form", "objstore/location"},
	{"objstore/azure", "objstore/dirstore", "objstore/gcs", "objstore/s3", "objstore/sim"},
	{"objstore/backend"},
	{"marker", "internal/objread", "internal/rotation"},
	{"internal/share"},
	{"internal/source"},
	{"internal/iggylog"},
	{"internal/catalog/catalogtest"},
	{"chunkcache", "tier/tiertest", "internal/catalog"},
	{"internal/loggap", "internal/plant"},
	{"internal/coldread", "internal/deletion", "internal/sweep"},
	{"internal/ownership"},
	{"tier", "internal/check"},
	{"internal/testutil/replicatest", "internal/redundancy", "internal/silent"},
	{"internal/restore", "internal/replica"},
	{"upload", "fs"},
	{"internal/gc"},
	{"internal/testutil/disastertest"},
	{"config"},
	{"admin", "internal/estimate"},
	{"internal/cachectl", "internal/health", "internal/history"},
	{"internal/bench"},
	{"cmd/tierfs"},
	{"integration/proxy"},
	{"integration/daemon", "integration/kafka", "integration/loopdisk"},
	{"integration/rig", "integration/iggybroker"},
	{"integration", "integration/bench", "integration/crash", "integration/demo", "integration/kernels", "integration/kernels/guest", "integration/powercut"},
	{"internal/tools/imports"},
}

// onlyFor names, for a module from outside, the packages that may know it. Everything else reaches it through them.
var onlyFor = map[string][]string{
	"github.com/hanwen/go-fuse/":          {"fs", "integration/loopdisk"},
	"github.com/aws/":                     {"objstore/s3", "objstore/s3/s3test"},
	"github.com/Azure/":                   {"objstore/azure"},
	"cloud.google.com/":                   {"objstore/gcs"},
	"github.com/prometheus/client_golang": {"metrics", "admin", "cmd/tierfs"},
	"github.com/BurntSushi/toml":          {"config"},
	"github.com/spf13/cobra":              {"cmd/tierfs"},
}

// testOnly lists the packages that exist for tests and live beside the package that they serve.
// Everything below internal/testutil and internal/tools is test-only too. No product package may
// import a test-only package.
var testOnly = []string{
	"internal/catalog/catalogtest",
	"objstore/azure/azuretest",
	"objstore/gcs/gcstest",
	"objstore/proxytest",
	"objstore/s3/s3test",
	"objstore/storetest",
	"segment/segmenttest",
	"tier/tiertest",
}
