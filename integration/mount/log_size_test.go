//go:build system

package mount

import (
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/human"
)

// XFS allocates blocks beyond the end of a file that grows. They use disk space, but are not log.
func TestLogSizeWithPreallocatedBlocks(t *testing.T) {
	t.Parallel()
	const preallocated = 1 << 20
	p := fixture.NewPlain(t, fixture.FSStore(t), "", "held")
	var size int64
	for name, log := range p.Logs {
		f, err := os.OpenFile(p.Path(name), os.O_WRONLY, 0)
		p.Must(err)
		p.Must(unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, preallocated))
		p.Must(f.Close())
		size += int64(len(log))
	}
	p.Mount()

	run := func(args ...string) string {
		out, err := p.Daemon.Do(p.Ctx, args...)
		p.Must(err)
		return strings.Join(strings.Fields(out), " ")
	}
	p.AwaitOwner()
	p.Eventually("the store has a summary with the sizes", func() bool {
		return strings.Contains(run("status", "--from", p.Store.URL()), "evicted), in all replicas")
	})

	total := human.Size(size) + " local, 0 B remote"
	columns := human.Size(size) + " 0 B"
	for _, args := range [][]string{{"status", "--topics", p.BackingDir}, {"ls", p.BackingDir}, {"status", "--from", p.Store.URL()}} {
		if out := run(args...); !strings.Contains(out, total) || !strings.Contains(out, columns) {
			t.Errorf("%v lacks %q or %q:\n%s", args, total, columns, out)
		}
	}
	if got := p.Status().Bytes["local"]; got < fixture.SegmentsPerPartition*preallocated {
		t.Errorf("bytes.local is %d, which is less than the disk space", got)
	}
}
