//go:build nightly

package coldread

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/testutil/tiertest"
)

// TestFewInodes has other files take the inodes of a disk that has free blocks. Cold reads leave the last
// ones to the broker, the cache returns those that it has, and the status and doctor report the shortage.
func TestFewInodes(t *testing.T) {
	t.Parallel()
	disk := tiertest.Disk(t, 512<<20, 0)
	topics := []string{"large-a", "large-b", "large-c", "large-d"}
	p := fixture.NewPlainIn(t, disk, fixture.FSStore(t), "[cache]\nchunk_size = \"1 MiB\"\nkeep_scans = true\n", topics...)
	p.Mount()
	p.Evict()

	free := func() uint64 {
		var st unix.Statfs_t
		p.Must(unix.Statfs(disk, &st))
		return st.Ffree
	}
	others := 0
	leave := func(inodes uint64) {
		for ; free() > inodes; others++ {
			p.Must(os.WriteFile(filepath.Join(disk, fmt.Sprint(others)), nil, 0o600))
		}
	}
	wantReport := func(command, text string) {
		t.Helper()
		out, _ := p.Daemon.Do(p.Ctx, command, p.BackingDir) // doctor exits with 1 after an error
		if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
			t.Errorf("%s does not say %q:\n%s", command, text, out)
		}
	}

	leave(36)
	p.VerifyAll()
	p.Stop()                 // waits for the cache's writes
	if n := free(); n < 32 { // an unmount saves a few files
		t.Fatalf("cold reads have left %d of 36 inodes", n)
	}
	wantReport("doctor", "of 4096 inodes free")

	p.Mount()
	wantReport("status", "of 4096 inodes free, so its usage is above disk_high_percent")
	leave(0)
	wantReport("status", "the broker cannot create files")

	for ; others > 0; others-- {
		p.Must(os.Remove(filepath.Join(disk, fmt.Sprint(others-1))))
	}
	warm(p, p.SegmentsIn(topics[0])[0])
	p.Eventually("the cache has files", func() bool {
		p.VerifyAll()
		return p.Status().Cache.Chunks > 20
	})
	leave(400)
	p.Eventually("the cache gives way", func() bool { return p.Status().Cache.Chunks == 0 })
	if p.Status().Cache.Degraded {
		t.Error("the status says that the cache's disk fails")
	}
	p.Stop()
}
