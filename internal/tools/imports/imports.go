// Package imports defines the order of this module's areas. Its test compares the imports of the
// program's packages with that order.
package imports

// layers lists the areas from the top down. An area is a directory with everything below it. A
// package may import only the areas of its own line and of later lines.
var layers = [][]string{
	{"cmd"},
	{"internal/cli"},
	{"internal/mount"},
	{"internal/recovery"},
	{"fs"},
	{"upload"},
	{"internal/volume"},
	{"internal/archive"},
	{"config"},
	{"internal/store"},
	{"internal/format"},
	{"internal/broker"},
	{"chunkcache"},
	{"internal/base", "admin", "durable", "handle", "layout", "marker", "metrics", "mountinfo", "objstore", "segment"},
	{"metrics/status"},
}

// independent lists imports that the order would allow, but that must not exist.
var independent = map[string]string{"fs": "upload"}

// onlyFor maps a third-party module to the only packages that may import it.
var onlyFor = map[string][]string{
	"github.com/hanwen/go-fuse/":          {"fs", "internal/archive/bucketfs", "integration/internal/loopdisk"},
	"github.com/aws/":                     {"objstore/s3", "objstore/s3/s3test", "internal/testutil/realstores"},
	"github.com/Azure/":                   {"objstore/azure"},
	"cloud.google.com/":                   {"objstore/gcs"},
	"google.golang.org/api/":              {"objstore/gcs"},
	"github.com/prometheus/client_golang": {"metrics", "admin", "internal/mount/daemon", "internal/mount/readreplica", "cmd/tierfs"},
	"github.com/BurntSushi/toml":          {"config"},
	"github.com/twmb/franz-go":            {"internal/broker/kafkaconn", "internal/recovery/clusterwatch", "internal/recovery/attach", "internal/recovery/realign", "internal/volume/autoseed", "internal/archive/records", "internal/archive/schemas", "internal/archive/kafkaserver", "internal/broker/kafkawire", "internal/broker/kafkagroup", "internal/testutil/fakekafka", "integration/bench", "integration/demo", "integration/kubernetes", "integration/internal/clients", "integration/internal/fixture", "integration/internal/ledger"},
	"github.com/moby/sys/mountinfo":       {"mountinfo"},
	"github.com/jcmturner/":               {"internal/broker/kafkaconn"},
	"github.com/twmb/avro":                {"internal/archive/schemas"},
	"github.com/bufbuild/protocompile":    {"internal/archive/schemas"},
	"github.com/spf13/cobra":              {"cmd/tierfs"},
}

// testOnly lists the packages that must not be linked into the program, in addition to everything
// below integration, internal/suites, internal/testutil and internal/tools.
var testOnly = []string{
	"internal/recovery/backup/backuptest",
	"internal/archive/catalog/catalogtest",
	"internal/store/remote/remotetest",
	"internal/format/tail/tailtest",
	"objstore/azure/azuretest",
	"objstore/gcs/gcstest",
	"objstore/proxytest",
	"objstore/s3/s3test",
	"objstore/sim",
	"objstore/storetest",
	"segment/segmenttest",
}
