//go:build system

package upload

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/retention"
)

// stepsPerSwap is the number of steps in which the simulated cleaner replaces one segment.
const stepsPerSwap = 14

// beforeSecondPass returns a replica of 16 records, of which the cleaner has processed the first 8.
// The steps of its second pass are queued.
func beforeSecondPass(w *world, rule retention.Compaction) *table {
	r := newTable(w, 1, membership.Sharing{}, rule)
	r.b.Gate.Pause()
	r.rollTimes(2)
	r.pass(1, even)
	r.rollTimes(2)
	r.b.Gate.Resume()
	r.after(2 * time.Minute)
	r.planPass(even, func() int { return 1 })
	return r
}

// wantProgress checks the cleaner's progress in the manifest that is stored soon.
func (r *table) wantProgress(want bucket.CleanerProgress) {
	r.t.Helper()
	r.after(5 * time.Minute)
	key, _ := r.partition("t-0").ManifestKey()
	m, err := bucket.ReadManifest[bucket.Manifest](r.t.Context(), bucket.Plain(r.store), objstore.Info{Key: key})
	r.do(err)
	if *m.Cleaner != want {
		r.t.Errorf("the manifest has the progress %+v, want %+v", *m.Cleaner, want)
	}
}

// finishPass checks that the manifests show the second pass until it ends, and that the state file
// then forgets it.
func (r *table) finishPass() {
	r.t.Helper()
	r.wantProgress(bucket.CleanerProgress{Offset: 8, InPass: true})
	r.clean(len(r.steps))
	if state, err := backing.ReadPartition(r.dir("t-0").FD); err != nil || state.LastPass.InPass {
		r.t.Errorf("the state after the pass is %+v: %v", state, err)
	}
	r.wantProgress(bucket.CleanerProgress{Offset: 16})
}

// The manifests show a pass that began before the partition was uploaded.
func TestUploadsBeginDuringCleanerPass(t *testing.T) {
	for name, turnOn := range map[string]func(r *table){
		"reload":  func(r *table) { r.setRule(backedUp) },
		"restart": func(r *table) { r.crash(); r.rule.Store(&backedUp); r.mount() },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				r := beforeSecondPass(w, retention.Compaction{})
				defer r.crash()
				r.clean(stepsPerSwap)
				turnOn(r)
				r.finishPass()
			})
		})
	}
}

// A mount that finds a file of the cleaner takes the beginning of the pass from the checkpoint.
func TestMountDuringCleanerPass(t *testing.T) {
	bubble(t, func(w *world) {
		r := beforeSecondPass(w, backedUp)
		defer r.crash()
		r.crash()
		r.write(logName("t-0", 12)+".cleaned", nil)
		r.mount()
		r.do(r.v.Namespace.Unlink(r.dir("t-0"), backing.SegmentName(12)+".cleaned"))
		r.finishPass()
	})
}

// If the beginning of a pass cannot be written, the cleaner's next file repeats the write, or else
// the upload of its result.
func TestCleanerPassIsWrittenAgain(t *testing.T) {
	for name, failing := range map[string]int{"next file": 1, "upload": stepsPerSwap} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				r := beforeSecondPass(w, backedUp)
				defer r.crash()
				r.b.Gate.Pause()
				state := filepath.Join(r.path, "t-0", backing.PartitionFile)
				saved := filepath.Join(t.TempDir(), "state")
				r.do(os.Rename(state, saved))
				r.do(os.Mkdir(state, 0o755)) // no file can replace it
				r.clean(failing)
				r.do(os.Remove(state))
				r.do(os.Rename(saved, state))
				r.clean(stepsPerSwap - failing)
				if name == "upload" {
					r.b.Gate.Resume()
					r.after(2 * time.Minute)
				}
				r.crash()
				r.mount()
				r.finishPass()
			})
		})
	}
}
