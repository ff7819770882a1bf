package integration

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/child"
	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// These constants describe the files that are unlinked while open.
const (
	unlinkedFiles = 40
	unlinkedBytes = 128 << 10 // of each file
	deaths        = 8
)

// TestTakeoverOfUnlinked unlinks some open files before each of many takeovers. The files stay
// intact until they are closed. Afterwards, nothing of them remains in the supervisor, on the disk
// or in tierfs' state.
func TestTakeoverOfUnlinked(t *testing.T) {
	t.Parallel()
	eachWrites(t, func(t *testing.T, mode string) {
		disk := roomyDisk(t)
		p := newPlainIn(t, disk, writing(rig.FS(t.TempDir()), mode), "", "cold", "held")
		p.mountAs(mode)
		p.evict()
		p.die() // start with a successor, as in the later rounds
		kept, free := p.kept(), p.freeBytes(disk)
		u := &unlinkedOpen{plain: p}
		defer u.close(0)
		for round := range deaths {
			u.more(round)
			p.die()
			u.use(round)
		}
		if n := len(p.kept()) - len(kept); n < unlinkedFiles {
			t.Errorf("the holder has %d files more: this shows nothing", n)
		}
		u.close(unlinkedFiles / 2)
		p.die() // the successor must release the files that were closed under its predecessor
		u.close(0)
		p.leavesNothing(disk, kept, free)
		p.die()
		p.leavesNothing(disk, kept, free)
		p.allWhole() // only now: the chunk cache is on the same disk
		p.stop()
	})
}

// freeBytes returns a disk's free space plus the reserve, whose size varies with the machine's
// memory usage.
func (p *plain) freeBytes(disk string) int64 {
	p.t.Helper()
	var fs unix.Statfs_t
	p.must(unix.Statfs(disk, &fs))
	free := int64(fs.Bfree) * fs.Bsize
	parts, err := filepath.Glob(p.path(".tierfs/reserve/*"))
	p.must(err)
	for _, part := range parts {
		var st unix.Stat_t
		if err := unix.Stat(part, &st); err == nil {
			free += st.Blocks * 512
		} else if !errors.Is(err, unix.ENOENT) {
			p.t.Fatal(err)
		}
	}
	return free
}

// leavesNothing waits until nothing remains of the unlinked files.
func (p *plain) leavesNothing(disk string, kept []string, free int64) {
	p.t.Helper()
	p.letsGo(kept)
	p.eventually("its blocks are free", func() bool { return p.freeBytes(disk) >= free-unlinkedBytes })
	p.eventually("no name of tierfs' own is left", func() bool {
		entries, err := os.ReadDir(p.path(".tierfs/unlinked"))
		return len(entries) == 0 && (err == nil || errors.Is(err, os.ErrNotExist))
	})
	pid, err := p.daemon.PID(daemon.Serves)
	p.must(err)
	// The kernel reports a close to the daemon asynchronously.
	p.eventually("the daemon has nothing open that has no name", func() bool {
		open, err := child.OpenFiles(pid, disk)
		p.must(err)
		return !slices.ContainsFunc(open, func(name string) bool { return strings.HasSuffix(name, "(deleted)") })
	})
}

// unlinkedOpen is a set of open but unlinked files.
type unlinkedOpen struct {
	*plain
	files []*os.File
	want  [][]byte
}

// more creates some files and unlinks them in every possible way.
func (u *unlinkedOpen) more(round int) {
	u.t.Helper()
	for i := range unlinkedFiles / deaths {
		name := u.view(fmt.Sprint("unlinked-", round, "-", i))
		f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644)
		u.must(err)
		u.files = append(u.files, f)
		want := bytes.Repeat([]byte{byte(1 + round*10 + i)}, unlinkedBytes)
		u.must(all(f.Write(want)))
		u.want = append(u.want, want)
		if i%2 == 0 {
			u.must(os.Remove(name))
			continue
		}
		u.must(os.WriteFile(name+".new", nil, 0o644))
		u.must(os.Rename(name+".new", name))
		u.must(os.Remove(name))
	}
}

// use reads and changes each file.
func (u *unlinkedOpen) use(round int) {
	u.t.Helper()
	for i, f := range u.files {
		u.must(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
		u.must(holds(f, u.want[i]))
		copy(u.want[i][round*100:], fmt.Sprint("round ", round))
		u.must(all(f.WriteAt(fmt.Append(nil, "round ", round), int64(round*100))))
		var st unix.Stat_t
		if err := unix.Fstat(int(f.Fd()), &st); err != nil || st.Nlink != 0 || st.Size != unlinkedBytes {
			u.t.Errorf("%s: %d links, %d bytes, %v", f.Name(), st.Nlink, st.Size, err)
		}
	}
}

// close closes all but some.
func (u *unlinkedOpen) close(but int) {
	for len(u.files) > but {
		if err := u.files[0].Close(); err != nil {
			u.t.Error(err)
		}
		u.files, u.want = u.files[1:], u.want[1:]
	}
}
