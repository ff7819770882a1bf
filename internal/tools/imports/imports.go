// Package imports has the rules for imports that docs/internals/architecture.md draws. Its test
// applies them to the program's packages.
package imports

// layers lists the directories from the top down. A package belongs to the longest directory that
// contains it, and may import only its own layer and later ones.
var layers = [][]string{
	{"cmd"},
	{"internal/daemon", "internal/serve", "metrics/health"},
	jobs,
	{"internal/volume"},
	{"internal/catalog", "internal/coldread", "internal/cat", "internal/keystore", "internal/logging"},
	{"internal/bucket", "internal/backing", "internal/config", "chunkcache"},
	{
		"internal/objstore", "internal/broker", "internal/linux", "internal/admin", "internal/clock",
		"internal/human", "internal/truststore", "fs/session", "marker", "metrics",
	},
}

// jobs do not import each other.
var jobs = []string{"fs", "upload", "internal/recovery"}

// onlyFor maps a third-party module to the only directory of the program that may import it.
var onlyFor = map[string]string{
	"github.com/hanwen/go-fuse/": "fs",
	"github.com/spf13/cobra":     "cmd",
	"github.com/aws/":            "internal/objstore/s3",
	"github.com/Azure/":          "internal/objstore/azure",
	"cloud.google.com/":          "internal/objstore/gcs",
	"google.golang.org/api/":     "internal/objstore/gcs",
}
