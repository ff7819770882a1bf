//go:build nightly

package coldread

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

const (
	// opens is how often evicted segments are opened.
	opens = 4_000
	// openChunks is how many chunk files the cache keeps open at most.
	openChunks = 512
)

// TestOpens repeatedly opens and reads evicted segments. After they are closed, the daemon has no
// additional descriptors except for chunk files, whose number stays within the cache's documented
// limit.
func TestOpens(t *testing.T) {
	t.Parallel()
	cache := t.TempDir()
	p := fixture.NewPlain(t, fixture.FSStore(t), fmt.Sprintf("[cache]\npath = %q\n", cache), "few")
	writeSegments(p, "many-0", openChunks*9/8)
	p.Daemon.SetBinary(fixture.Binary)
	p.Mount()
	p.Evict()
	names := p.SegmentsIn("many")
	names = names[:len(names)-1]
	for _, name := range names { // opens the descriptors that stay open permanently
		p.Must(openAndRead(p, name))
	}
	before, _ := countDescriptors(p, cache)
	var all sync.WaitGroup
	for i := range 4 {
		all.Go(func() {
			for n := i; n < opens && !t.Failed(); n += 4 {
				if err := openAndRead(p, names[n%len(names)]); err != nil {
					t.Errorf("%s: %v", names[n%len(names)], err)
				}
			}
		})
	}
	all.Wait()
	var after, open int
	// Requests in flight have descriptors open. The check below reports a timeout.
	_ = wait.Until(p.Ctx, func() (bool, error) {
		after, open = countDescriptors(p, cache)
		return after <= before, nil
	})
	t.Logf("%d descriptors before, %d after, %d of chunk files", before, after, open)
	if after > before || open > openChunks || open < openChunks/2 {
		t.Errorf("%d descriptors before, %d after, %d of chunk files", before, after, open)
	}
	p.Stop()
}

// writeSegments creates a directory with the given number of evictable single-batch segments.
func writeSegments(p *fixture.Plain, dir string, segments int) {
	p.T.Helper()
	p.Must(os.Mkdir(p.Path(dir), 0o755))
	next := uint64(0)
	for range segments + 1 {
		log, index, end := segmenttest.Kafka(next, 1, 5, 200)
		name := dir + fixture.BaseName(next)
		p.Logs[name+".log"] = log
		p.Write(name+".log", log)
		p.Write(name+".index", index)
		next = end
	}
	topic := strings.TrimSuffix(dir, "-0")
	checkpoint := fmt.Sprintf("0\n1\n%s 0 %d\n", topic, next)
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		p.Write(name, []byte(checkpoint))
	}
}

// openAndRead opens a segment, reads it bypassing the page cache, and closes it.
func openAndRead(p *fixture.Plain, name string) error {
	f, err := os.Open(p.View(name))
	if err != nil {
		return err
	}
	want := p.Logs[name]
	got := make([]byte, len(want))
	err = errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), readFull(f, got, 0))
	if err == nil && !bytes.Equal(got, want) {
		err = errors.New("other bytes")
	}
	return errors.Join(err, f.Close())
}

// countDescriptors counts the daemon's descriptors: those of chunk files in a directory, and the
// others.
func countDescriptors(p *fixture.Plain, cache string) (others, chunks int) {
	p.T.Helper()
	pid, err := p.Daemon.PID(daemon.Serves)
	p.Must(err)
	entries, err := os.ReadDir(fixture.ProcOf(pid, "fd"))
	p.Must(err)
	for _, e := range entries {
		target, err := os.Readlink(fixture.ProcOf(pid, "fd/"+e.Name()))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		p.Must(err)
		if strings.HasPrefix(target, filepath.Join(cache, "chunks")) {
			chunks++
		} else {
			others++
		}
	}
	return others, chunks
}
