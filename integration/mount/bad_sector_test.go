//go:build system

package mount

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/loopdisk"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// breakSector makes the disk fail the first sector of a backing file.
func breakSector(p *fixture.Plain, disk loopdisk.Failing, name string) {
	p.T.Helper()
	f, err := os.Open(p.Path(name))
	p.Must(err)
	defer f.Close()
	p.Must(f.Sync())

	const fibmap, blockSize = 1, 4096
	block, err := unix.IoctlGetUint32(int(f.Fd()), fibmap) // its argument, 0, is the block of the file
	p.Must(err)
	p.Must(disk.BreakSector(p.Ctx, int64(block)*blockSize))
	p.Must(rig.DropFile(p.Path(name)))

	if _, err := os.ReadFile(p.Path(name)); !errors.Is(err, unix.EIO) {
		p.T.Fatalf("%s is still readable: %v", name, err)
	}
}

// TestBadSectorAfterUncleanEnd checks that an unreadable segment does not stop the eviction of its
// partition. After an unclean end of the mount, each eviction first reads its segment.
func TestBadSectorAfterUncleanEnd(t *testing.T) {
	t.Parallel()
	disk := fixture.FailingDisk(t)
	p := fixture.NewPlainIn(t, disk.Point, fixture.FSStore(t), "", "held")
	p.Mount()
	p.Evict()
	uploads := p.Live()
	p.Must(p.Daemon.Kill())

	sealed := p.SegmentsIn("held")[:fixture.SegmentsPerPartition-1]
	breakSector(p, disk, sealed[0])
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		p.Write(name, []byte("0\n1\nheld 0 1000000\n"))
	}
	p.Mount()
	p.Evict()

	for _, name := range sealed {
		if !isEvicted(p, name) {
			t.Errorf("%s is not evicted", name)
		}
	}
	wantUploads(p, uploads)
	p.VerifyAll()
}

// TestBadSectorUnderAConsumer checks that a failed read of a local segment starts its repair.
func TestBadSectorUnderAConsumer(t *testing.T) {
	t.Parallel()
	disk := fixture.FailingDisk(t)
	p := fixture.NewPlainIn(t, disk.Point, fixture.FSStore(t), "", "held")
	p.Mount()
	p.Evict()

	name := p.SegmentsIn("held")[1]
	breakSector(p, disk, name)
	p.AwaitReadable(name)
	p.Eventually("the segment is repaired", func() bool { return isEvicted(p, name) })
}
