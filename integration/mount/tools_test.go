//go:build nightly

package mount

import (
	"bytes"
	"errors"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// runOnMount runs a shell command over the mount, with $0 as its directory.
func runOnMount(p *fixture.Plain, script string) string {
	p.T.Helper()
	out, err := exec.CommandContext(p.Ctx, "sh", "-c", script, p.BackingDir).CombinedOutput()
	if err != nil {
		p.T.Errorf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

// TestTools runs the tools that operators and cron jobs use on a mount. Only data that a tool reads
// may be fetched.
func TestTools(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), "[fetch]\ndeny = [\"head\"]\n", "cold", "held")
	p.Mount()
	p.Evict()
	reads := func() fixture.StoreReads { return fixture.StoreReadsOf(p.Metric) }
	before := reads()
	for _, script := range []string{
		`find "$0" -ls`, `find "$0" -type f -size +10k -newer "$0/meta.properties" -print0`, `ls -lR "$0"`, `du -a "$0"`, `df "$0"`, `df -i "$0"`,
		`stat "$0"/cold-0/*`, `for f in "$0"/cold-0/*; do : <"$f"; done`, `test -r "$0"/cold-0/00000000000000000000.log`,
		`grep -r nothing "$0"/held-0 || test $? = 1`, `cat "$0"/cold-0/*.index >/dev/null`, `tar --totals -cf /dev/null -C "$0" .`,
		`cp -a --reflink=auto "$0"/held-0 "$0"/copy && cmp "$0"/held-0/00000000000000000000.log "$0"/copy/00000000000000000000.log && rm -r "$0"/copy`,
		`touch -c -a "$0"/cold-0/00000000000000000000.log`, `chmod 640 "$0"/cold-0/00000000000000000000.log`,
		`mv "$0"/cold-0 "$0"/moved-0 && mv "$0"/moved-0 "$0"/cold-0`, `sync -f "$0"`, `sync "$0"/cold-0/00000000000000000000.log`,
	} {
		runOnMount(p, script)
		if reads() != before {
			t.Errorf("%s read from the store: %+v, before %+v", script, reads(), before)
			before = reads()
		}
	}
	t.Run("sizes", func(t *testing.T) { checkSizes(t, p) })
	t.Run("df", func(t *testing.T) { checkFreeSpace(t, p) })
	denied := runOnMount(p, "! head -c 1 \"$0\"/cold-0"+fixture.BaseName(p.BaseOffsets[1])+".log 2>&1")
	if !strings.Contains(denied, "Input/output error") {
		t.Errorf("a process that is denied evicted data says %q", denied)
	}
	if reads() != before {
		t.Errorf("they read from the store: %+v, before %+v", reads(), before)
	}
	runOnMount(p, `cp --reflink=auto "$0"/cold-0/00000000000000000000.log "$0"/copy`)
	if got, err := p.ReadCold("copy"); err != nil || !bytes.Equal(got, p.Logs["cold-0"+log]) || reads() == before {
		t.Errorf("a copy of what is evicted has %d bytes, %v, after the reads %+v", len(got), err, reads())
	}
	runOnMount(p, `grep -rq nothing "$0" || test $? = 1`)
	p.Stop()
}

// checkSizes compares du's output for evicted segments with the backing files, and ls's output with
// the original files.
func checkSizes(t *testing.T, p *fixture.Plain) {
	for i, start := range p.BaseOffsets {
		name := "cold-0" + fixture.BaseName(start) + ".log"
		backingName := name
		if i+1 < len(p.BaseOffsets) {
			backingName = "cold-0" + fixture.BaseName(start) + ".remote"
		}
		var seen, there syscall.Stat_t
		p.Must(syscall.Stat(p.View(name), &seen))
		p.Must(syscall.Stat(p.Path(backingName), &there))
		if seen.Size != int64(len(p.Logs[name])) || seen.Blocks != there.Blocks || seen.Ino != there.Ino || seen.Mtim != there.Mtim {
			t.Errorf("%s: %+v through the mount, %+v in the backing directory", name, seen, there)
		}
		if backingName != name && seen.Blocks > 8 {
			t.Errorf("%s is evicted and takes %d blocks", name, seen.Blocks)
		}
	}
}

// checkFreeSpace compares statfs on the mount and on the backing directory. Other processes write
// to the same disk, so it retries until the results match. Two equal results for the backing
// directory do not rule out interference, because a file may have been created and deleted in
// between.
func checkFreeSpace(t *testing.T, p *fixture.Plain) {
	var before, seen, after unix.Statfs_t
	err := wait.Until(p.Ctx, func() (bool, error) {
		err := errors.Join(unix.Statfs(p.Path("."), &before), unix.Statfs(p.View("."), &seen), unix.Statfs(p.Path("."), &after))
		seen.Type, seen.Fsid, seen.Flags = before.Type, before.Fsid, before.Flags
		return seen == before && seen == after, err
	})
	if err != nil {
		t.Errorf("through the mount %+v, in the backing directory %+v and then %+v: %v", seen, before, after, err)
	}
}
