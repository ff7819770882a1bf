//go:build nightly

package tiering

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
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
	f := fixture.NewNode(t, store, rig.Options{Root: root, Broker: map[string]string{
		"log.dirs": filepath.Join(root, "data") + "," + small,
		"log.flush.offset.checkpoint.interval.ms":       moveCheckpoints,
		"replica.high.watermark.checkpoint.interval.ms": moveCheckpoints,
	}})
	f.Must(os.Mkdir(small, 0o755))
	target, err := daemon.New(daemon.Options{Binary: fixture.Binary, Dir: filepath.Join(root, "target"), BackingDir: small, Settings: store.Settings})
	f.Must(err)
	t.Cleanup(func() {
		if err := errors.Join(f.Broker.Stop(), target.Close()); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("the target's tierfs:\n%s", target.Log().Tail(80))
		}
	})
	f.Must(target.Start(f.Ctx))
	f.MustUp()

	f.MustDo("create", "topic=there")
	f.MustDo("move", "topic=there", "dir="+small)
	f.MustDo("create", "topic=moved", "min=8000", "max=12000")
	f.MustDo("move", "topic=moved", "dir="+f.View())
	f.MustDo("produce", "topic=moved", "records=16000", "batch=65536")
	move := f.Go("move", "topic=moved", "dir="+small)
	for !move.Ended() {
		if r := f.MustDo("produce", "topic=there", "records=10"); r.Int("acked") != 10 {
			t.Errorf("produced %v during the move", r)
		}
	}
	_, err = move.Wait(f.Ctx)
	f.Must(err)
	f.CheckOnline()
	f.MustDo("consume", "topic=moved")
	f.MustDo("consume", "topic=there")
	f.CheckOnline()
}

// moveCheckpoints is how often the broker writes its checkpoints, in ms: rarely enough for a copy
// at full speed to fill the disk.
const moveCheckpoints = "5000"
