//go:build nightly

package powercut

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestRestore cuts the power before the flushes of `tierfs restore`, and right after the command
// has finished. A rerun must produce the same directory as an uninterrupted restore. A finished
// restore needs no rerun.
func TestRestore(t *testing.T) {
	w := newWorld(t, "through")
	err := w.onDisk(t.Context(), func(disk *disk, store string) error {
		ctx, cancel := context.WithTimeout(t.Context(), 2*wait.Timeout())
		defer cancel()
		logs, err := w.lostVolume(ctx, store)
		if err != nil {
			return err
		}
		return w.restore(ctx, disk, store, logs)
	})
	if err != nil {
		t.Fatal(err)
	}
	if n := len(w.cuts); !soak() {
		w.cuts = []cut{w.cuts[n/4], w.cuts[n/2], w.cuts[n*5/8], w.cuts[n*3/4], w.cuts[n*7/8], w.cuts[n-1]}
	}
	w.checkImages(t, 1)
}

// lostVolume leaves a volume of two partitions in the store, and returns its sealed segments by
// their paths.
func (w *world) lostVolume(ctx context.Context, store string) (logs map[string][]byte, err error) {
	logs = map[string][]byte{}
	checkpoint := []byte("0\n2\nload 0 1000000\nload 1 1000000\n")
	files := map[string][]byte{
		"meta.properties":                  []byte("version=1\nnode.id=1\n"),
		"recovery-point-offset-checkpoint": checkpoint,
		"replication-offset-checkpoint":    checkpoint,
	}
	for _, dir := range []string{"load-0/", "load-1/"} {
		files[dir+"partition.metadata"] = []byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ")
		start := uint64(0)
		for range kept {
			log, index, next, _ := content(start)
			stem := dir + segment.FormatBaseOffset(start)
			logs[stem+".log"], files[stem+".log"], files[stem+".index"] = log, log, index
			start = next
		}
		files[dir+segment.FormatBaseOffset(start)+".log"] = nil
	}
	point := w.path("lost")
	for _, name := range slices.Sorted(maps.Keys(files)) { // the checkpoints must not be older than the partitions
		path := filepath.Join(point, "data", name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, files[name], 0o644)); err != nil {
			return nil, err
		}
	}
	d, err := newDaemon(tierfs, w.path("lost-tierfs"), point, store, w.writes)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if err := d.Start(ctx); err != nil {
		return nil, err
	}
	if _, err := d.Do(ctx, "evict", "--all", d.Mountpoint()); err != nil {
		return nil, err
	}
	status, err := d.Status(ctx)
	w.volume = status.Volume
	return logs, errors.Join(err, d.Stop())
}

// restore restores the lost volume onto the disk, and makes the cuts. Their ledger is what a mount
// shows afterwards.
func (w *world) restore(ctx context.Context, disk *disk, store string, logs map[string][]byte) (err error) {
	d, err := w.onEmptyBackingDir(disk, store)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if err := w.cutAtFlushes(ctx, disk, newLedger(), store, func() error { return w.runRestore(ctx, d) }); err != nil {
		return err
	}
	for i := range w.cuts {
		w.cuts[i].resume = w.resumeRestore
	}
	if err := w.cut(ctx, disk, newLedger(), store, atOnce, 0); err != nil {
		return err
	}
	w.cuts[len(w.cuts)-1].bare = true
	if err := d.Start(ctx); err != nil {
		return err
	}
	found, err := read(d.Mountpoint())
	for name, want := range logs {
		if !bytes.Equal(found[name], want) {
			err = errors.Join(err, fmt.Errorf("without a cut %s has other bytes", name))
		}
	}
	whole := newLedger()
	for name, b := range found {
		whole.names[name] = &named{durable: &file{states: [][]byte{b}}}
	}
	for i := range w.cuts {
		w.cuts[i].ledger = whole
	}
	return err
}

func (w *world) runRestore(ctx context.Context, d *daemon.Daemon) error {
	_, err := d.Do(ctx, "restore", "--config", d.Config(), "--volume", w.volume, "--take-ownership", d.Mountpoint())
	return err
}

// resumeRestore runs the restore again. If the cut was in the last step, the rerun is refused
// because the directory is complete.
func (w *world) resumeRestore(ctx context.Context, d *daemon.Daemon) error {
	err := w.runRestore(ctx, d)
	if err != nil && strings.Contains(err.Error(), "is not empty") {
		return nil
	}
	return err
}
