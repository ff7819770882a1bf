//go:build system

package upload

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/metrics/alert"
)

// snapshot copies the files of the backing directory. The returned function rolls the directory back
// on the same inodes, as the restore of a disk's snapshot does.
func (w *world) snapshot() (rollBack func()) {
	eachFile := func(visit func(path string) error) {
		w.do(filepath.WalkDir(w.path, func(path string, e fs.DirEntry, err error) error {
			if err != nil || !e.Type().IsRegular() {
				return err
			}
			return visit(path)
		}))
	}

	files := map[string][]byte{}
	eachFile(func(path string) (err error) {
		files[path], err = os.ReadFile(path)
		return err
	})

	return func() {
		eachFile(func(path string) error {
			if _, existed := files[path]; existed {
				return nil
			}
			return os.Remove(path)
		})
		for path, content := range files {
			if now, err := os.ReadFile(path); err != nil || !slices.Equal(now, content) {
				w.do(os.WriteFile(path, content, 0o600))
			}
		}
	}
}

// mountUntilCrash opens the volume with its manifests. The returned function ends the mount without a
// final heartbeat or a last round of manifests.
func (w *world) mountUntilCrash() (crash func()) {
	w.open()
	manifests := w.b.Manifests(manifestPace)
	ctx, cancel := context.WithCancel(w.t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		manifests.Run(ctx)
	}()

	return func() {
		cancel()
		<-ended
		w.close()
	}
}

// loseLaterUploads takes a snapshot between two regular heartbeats, and uploads two more segments.
// The mount crashes after a delay, and the disk is rolled back. It returns the partition's objects.
func (w *world) loseLaterUploads(delay time.Duration) []string {
	w.enableHousekeeping()
	w.fill("t-0", 2)
	w.commit(map[string]uint64{"t-0": 2 * perSegment})
	crash := w.mountUntilCrash()
	w.after(2*manifestPace + time.Second)
	rollBack := w.snapshot()

	w.seal("t-0", 2*perSegment)
	w.seal("t-0", 3*perSegment)
	w.commit(map[string]uint64{"t-0": 4 * perSegment})
	w.after(delay)
	w.want("t-0", "uuuul")

	crash()
	rollBack()
	return w.objectsOf("t-0")
}

func (w *world) wantObjects(want []string) {
	w.t.Helper()
	if diff := cmp.Diff(want, w.objectsOf("t-0")); diff != "" {
		w.t.Errorf("the objects have changed:\n%s", diff)
	}
}

// The mount must not replace the manifests, which a restore needs, and an operator must decide.
func TestRollbackBehindStoredManifest(t *testing.T) {
	bubble(t, func(w *world) {
		objects := w.loseLaterUploads(2 * manifestPace)

		crash := w.mountUntilCrash()
		w.after(3 * day)
		if err := w.v.Owner.Err(); !errors.Is(err, ownership.ErrNotOwner) || !strings.Contains(err.Error(), "restore --older") {
			w.t.Errorf("the ownership check returns %v", err)
		}
		if manifests, _ := w.stored(); len(manifests["t-0"].Records) != 4 {
			w.t.Errorf("the stored manifest has %d of 4 segments", len(manifests["t-0"].Records))
		}
		w.wantObjects(objects)

		w.do(w.b.Gate.TakeOwnership(w.t.Context(), false))
		w.after(3 * day)
		w.wantObjects(objects)
		crash()
	})
}

// Nothing shows a rollback if the mount has died before a manifest named the later uploads. They stay
// all the same, also after further crashes, while other orphans are deleted.
func TestUndetectedRollbackKeepsObjects(t *testing.T) {
	bubble(t, func(w *world) {
		objects := w.loseLaterUploads(manifestPace / 2)

		for range 3 {
			crash := w.mountUntilCrash()
			w.after(time.Hour)
			w.do(w.v.Owner.Err())
			w.orphan("t-0")
			w.after(3 * day)
			w.wantObjects(objects)
			crash()
		}
	})
}

// A crash without a rollback leaves neither a problem nor a lasting exception from the sweep.
func TestCrashesAreNoRollback(t *testing.T) {
	bubble(t, func(w *world) {
		w.enableHousekeeping()
		w.fill("t-0", 1)
		for i := range uint64(8) {
			crash := w.mountUntilCrash()
			w.after(time.Duration(i) * 7 * time.Minute)
			w.seal("t-0", (i+1)*perSegment)
			w.commit(map[string]uint64{"t-0": (i + 2) * perSegment})
			w.after(time.Duration(i) * manifestPace / 4)
			crash()
		}

		defer w.mountUntilCrash()()
		w.after(time.Hour)
		w.want("t-0", "uuuuuuuuul")
		objects := w.objectsOf("t-0")
		w.orphan("t-0")
		for range 3 * 24 {
			w.after(time.Hour)
			if alerts := alert.Active(w.opt.Log); len(alerts) > 0 {
				w.t.Fatalf("the alerts are %+v", alerts)
			}
		}

		w.wantObjects(objects)
		if h := w.v.Disk.Housekeeping.Read(); len(h.Unconfirmed) > 0 || !h.Taken.IsZero() {
			w.t.Errorf("the housekeeping state is %+v", h)
		}
	})
}
