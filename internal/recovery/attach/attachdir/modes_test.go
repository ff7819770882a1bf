//go:build system

package attachdir

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// The files get the owner and the modes of the broker's own, also if another user owns the log directory.
func TestFilesAreLikeTheBrokers(t *testing.T) {
	const user = 1234
	src := &broker{}
	plan, _, _ := newEncodedSource(t, src)
	b := (&broker{store: sim.New(sim.Options{}), from: src.store, name: "a", cluster: "fresh", node: 1}).format(t)
	checkpoint := filepath.Join(b.dir, "recovery-point-offset-checkpoint")
	must(t, os.Chmod(b.dir, 0o777))
	must(t, os.Chmod(checkpoint, 0o600))
	must(t, os.Chown(checkpoint, user, user))
	b.start().prepare(plan)

	files, err := filepath.Glob(filepath.Join(b.dir, "new-0", "[^.]*"))
	must(t, err)
	if len(files) == 0 {
		t.Fatal("the partition has no files")
	}
	for _, path := range append(files, filepath.Join(b.dir, "new-0")) {
		info, err := os.Stat(path)
		must(t, err)
		if info.Mode()&0o077 != 0 || info.Sys().(*syscall.Stat_t).Uid != user {
			t.Errorf("%s has the mode %v and the owner %d", path, info.Mode(), info.Sys().(*syscall.Stat_t).Uid)
		}
	}
}
