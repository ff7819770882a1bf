//go:build system

package readbucket

import (
	"context"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
)

// trimmedStart is the log start offset of the topic "trimmed". It is inside a batch of the second
// segment.
const trimmedStart = 1013

// readBucket is a broker with a backup in an S3 bucket. The broker's files are below View.
type readBucket struct {
	*fixture.Node
	topics map[string]int // the number of partitions, by name
	// first is the timestamp of the first record of each topic that the test has produced.
	first time.Time
	// open is the producer of the transaction that is open in the topic "transactions".
	open *kgo.Client
	// from has the arguments, and env the variables, with which a command reads the bucket through a
	// proxy. The test fails if that proxy sees a request that writes.
	from, env []string
	proxy     *proxy.Proxy
}

// command returns a tierfs command that reads the bucket through the proxy.
func (b *readBucket) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, fixture.Binary, slices.Concat([]string{name}, b.from, args)...)
	cmd.Env = b.env
	return cmd
}

// logsOf returns the paths of the broker's segments of a partition. The last one is the active one.
func (b *readBucket) logsOf(partition string) []string {
	logs, err := filepath.Glob(filepath.Join(b.View(), partition, "*.log"))
	b.Must(err)
	return logs
}
