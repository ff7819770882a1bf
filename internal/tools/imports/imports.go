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
	"github.com/hanwen/go-fuse/":          {"fs", "fs/bucketfs", "integration/internal/loopdisk"},
	"github.com/aws/":                     {"internal/objstore/s3", "internal/objstore/s3/s3test", "internal/testutil/realstores"},
	"github.com/Azure/":                   {"internal/objstore/azure"},
	"cloud.google.com/":                   {"internal/objstore/gcs"},
	"google.golang.org/api/":              {"internal/objstore/gcs"},
	"github.com/prometheus/client_golang": {"metrics", "admin", "internal/daemon", "internal/serve", "cmd/tierfs"},
	"github.com/BurntSushi/toml":          {"config"},
	"github.com/twmb/franz-go":            {"internal/broker/kafkaclient", "upload/backup/clusterwatch", "internal/recovery/attach", "internal/recovery/realign", "internal/recovery/seeder", "internal/cat", "internal/cat/schemas", "internal/serve/kafkaapi", "internal/serve/wire", "internal/serve/groups", "internal/testutil/fakekafka", "integration/bench", "integration/demo", "integration/kubernetes", "integration/internal/clients", "integration/internal/fixture", "integration/internal/ledger"},
	"github.com/moby/sys/mountinfo":       {"mountinfo"},
	"github.com/jcmturner/":               {"internal/broker/kafkaclient"},
	"github.com/twmb/avro":                {"internal/cat/schemas"},
	"github.com/bufbuild/protocompile":    {"internal/cat/schemas"},
	"github.com/spf13/cobra":              {"cmd/tierfs"},
}

// testOnly lists the packages that must not be linked into the program, in addition to everything
// below integration, internal/suites, internal/testutil and internal/tools.
var testOnly = []string{
	"upload/backup/backuptest",
	"internal/catalog/catalogtest",
	"internal/bucket/remote/remotetest",
	"internal/bucket/tail/tailtest",
	"internal/objstore/azure/azuretest",
	"internal/objstore/gcs/gcstest",
	"internal/objstore/proxytest",
	"internal/objstore/s3/s3test",
	"internal/objstore/sim",
	"internal/objstore/storetest",
	"internal/broker/segment/segmenttest",
}
