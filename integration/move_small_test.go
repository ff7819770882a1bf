package integration

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// TestMoveToASmallDisk has Kafka move a partition to a log directory whose disk is smaller than the
// partition. Kafka copies the whole partition, and takes the directory offline if it fills up.
// tierfs therefore uploads and evicts the copy as it grows, and throttles the copying to that rate.
// An existing partition on that disk keeps accepting records.
func TestMoveToASmallDisk(t *testing.T) {
	t.Parallel()
	root, store := t.TempDir(), rig.FS(t.TempDir())
	small := filepath.Join(disktest.Mount(t, disktest.Ext4, 96<<20, ""), "data")
	f := newFixture(t, store, rig.Options{Root: root, Broker: map[string]string{
		"log.dirs": filepath.Join(root, "data") + "," + small,
		"log.flush.offset.checkpoint.interval.ms":       moveCheckpoints,
		"replica.high.watermark.checkpoint.interval.ms": moveCheckpoints,
	}})
	f.must(os.Mkdir(small, 0o755))
	target, err := daemon.New(daemon.Options{Binary: binary, Dir: filepath.Join(root, "target"), BackingDir: small, Settings: store.Settings})
	f.must(err)
	t.Cleanup(func() {
		if err := errors.Join(f.Broker.Stop(), target.Close()); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("the target's tierfs:\n%s", target.Log().Tail(80))
		}
	})
	f.must(target.Start(f.ctx))
	f.up()

	f.do("create", "topic=there")
	f.do("move", "topic=there", "dir="+small)
	f.do("create", "topic=moved", "min=8000", "max=12000")
	f.do("move", "topic=moved", "dir="+f.View())
	f.do("produce", "topic=moved", "records=16000", "batch=65536")
	move := f.Go("move", "topic=moved", "dir="+small)
	for !move.Ended() {
		if r := f.do("produce", "topic=there", "records=10"); r.Int("acked") != 10 {
			t.Errorf("produced %v during the move", r)
		}
	}
	_, err = move.Wait(f.ctx)
	f.must(err)
	f.online()
	f.do("consume", "topic=moved")
	f.do("consume", "topic=there")
	f.online()
}

// moveCheckpoints is how often the broker writes its checkpoints, in ms: rarely enough for a copy
// at full speed to fill the disk.
const moveCheckpoints = "5000"
