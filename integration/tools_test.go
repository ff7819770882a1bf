package integration

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/child"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// sh runs a shell command over the mount, with $0 as its directory.
func (p *plain) sh(script string) string {
	p.t.Helper()
	out, err := exec.CommandContext(p.ctx, "sh", "-c", script, p.source).CombinedOutput()
	if err != nil {
		p.t.Errorf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

// TestTools runs the tools that operators and cron jobs use on a mount. Only data that a tool reads
// may be fetched.
func TestTools(t *testing.T) {
	t.Parallel()
	p := newPlain(t, fsStore(t), "[fetch]\ndeny = [\"head\"]\n", "cold", "held")
	p.mount()
	p.evict()
	reads := func() storeReads { return storeReadsOf(p.metric) }
	before := reads()
	for _, script := range []string{
		`find "$0" -ls`, `find "$0" -type f -size +10k -newer "$0/meta.properties" -print0`, `ls -lR "$0"`, `du -a "$0"`, `df "$0"`, `df -i "$0"`,
		`stat "$0"/cold-0/*`, `for f in "$0"/cold-0/*; do : <"$f"; done`, `test -r "$0"/cold-0/00000000000000000000.log`,
		`grep -r nothing "$0"/held-0 || test $? = 1`, `cat "$0"/cold-0/*.index >/dev/null`, `tar --totals -cf /dev/null -C "$0" .`,
		`cp -a --reflink=auto "$0"/held-0 "$0"/copy && cmp "$0"/held-0/00000000000000000000.log "$0"/copy/00000000000000000000.log && rm -r "$0"/copy`,
		`touch -c -a "$0"/cold-0/00000000000000000000.log`, `chmod 640 "$0"/cold-0/00000000000000000000.log`,
		`mv "$0"/cold-0 "$0"/moved-0 && mv "$0"/moved-0 "$0"/cold-0`, `sync -f "$0"`, `sync "$0"/cold-0/00000000000000000000.log`,
	} {
		p.sh(script)
		if reads() != before {
			t.Errorf("%s read from the store: %+v, before %+v", script, reads(), before)
			before = reads()
		}
	}
	t.Run("sizes", func(t *testing.T) { p.truth(t) })
	t.Run("df", func(t *testing.T) { p.free(t) })
	denied := p.sh("! head -c 1 \"$0\"/cold-0" + stem(p.starts[1]) + ".log 2>&1")
	if !strings.Contains(denied, "Input/output error") {
		t.Errorf("a process that is denied evicted data says %q", denied)
	}
	if reads() != before {
		t.Errorf("they read from the store: %+v, before %+v", reads(), before)
	}
	p.sh(`cp --reflink=auto "$0"/cold-0/00000000000000000000.log "$0"/copy`)
	if got, err := p.cold("copy"); err != nil || !bytes.Equal(got, p.logs["cold-0"+log]) || reads() == before {
		t.Errorf("a copy of what is evicted has %d bytes, %v, after the reads %+v", len(got), err, reads())
	}
	p.sh(`grep -rq nothing "$0" || test $? = 1`)
	p.stop()
}

// truth compares du's output for evicted segments with the backing files, and ls's output with the
// original files.
func (p *plain) truth(t *testing.T) {
	for i, start := range p.starts {
		name := "cold-0" + stem(start) + ".log"
		below := name
		if i+1 < len(p.starts) {
			below = "cold-0" + stem(start) + ".remote"
		}
		var seen, there syscall.Stat_t
		p.must(syscall.Stat(p.view(name), &seen))
		p.must(syscall.Stat(p.path(below), &there))
		if seen.Size != int64(len(p.logs[name])) || seen.Blocks != there.Blocks || seen.Ino != there.Ino || seen.Mtim != there.Mtim {
			t.Errorf("%s: %+v through the mount, %+v below", name, seen, there)
		}
		if below != name && seen.Blocks > 8 {
			t.Errorf("%s is evicted and takes %d blocks", name, seen.Blocks)
		}
	}
}

// free compares statfs on the mount and on the backing directory. Other processes write to the same
// disk, so it retries until the results match. Two equal results for the backing directory do not
// rule out interference, because a file may have been created and deleted in between.
func (p *plain) free(t *testing.T) {
	var before, seen, after unix.Statfs_t
	err := wait.Until(p.ctx, func() (bool, error) {
		err := errors.Join(unix.Statfs(p.path("."), &before), unix.Statfs(p.view("."), &seen), unix.Statfs(p.path("."), &after))
		seen.Type, seen.Fsid, seen.Flags = before.Type, before.Fsid, before.Flags
		return seen == before && seen == after, err
	})
	if err != nil {
		t.Errorf("through the mount %+v, below %+v and then %+v: %v", seen, before, after, err)
	}
}

// These are the read methods: with readahead, with direct I/O, and through the page cache.
const (
	readAhead = `exec cat "$0"`
	direct    = `exec dd if="$0" of=/dev/null bs=4096 count=1 iflag=direct status=none`
	buffered  = `exec dd if="$0" of=/dev/null bs=17 count=1 skip=3 status=none`
)

// TestKilledReaders sends signals to readers that are blocked on an unresponsive store. A reader
// that the signal kills exits immediately, even from a read without a timeout. A reader that
// catches the signal, as dd does with SIGINT, exits when its read times out. The mount and the
// other readers are unaffected.
func TestKilledReaders(t *testing.T) {
	t.Parallel()
	type killed struct {
		script string
		by     syscall.Signal
	}
	for _, c := range []struct {
		timeout string
		readers []killed
	}{
		{"block", []killed{
			{readAhead, syscall.SIGKILL}, {readAhead, syscall.SIGTERM}, {readAhead, syscall.SIGINT},
			{direct, syscall.SIGKILL}, {direct, syscall.SIGTERM}, {buffered, syscall.SIGKILL}, {buffered, syscall.SIGTERM},
		}},
		// The timeout must leave enough time to observe the blocked reader.
		{"6 s", []killed{{direct, syscall.SIGINT}, {buffered, syscall.SIGINT}}},
	} {
		t.Run(c.timeout, func(t *testing.T) {
			t.Parallel()
			store, faulty := faultyStore(t)
			p := newPlain(t, store, fmt.Sprintf("[fetch]\ntimeout = %q\nmax_blocked = 64\n", c.timeout), "cold")
			p.mount()
			p.evict()
			p.must(faulty.Set(p.ctx, proxy.Hang))
			for i, reader := range c.readers {
				p.killed(reader.script, "cold-0"+stem(p.starts[i%(segmentsOf-1)])+".log", reader.by)
			}
			p.whole("cold-0" + stem(p.starts[segmentsOf-1]) + ".log")
			if c.timeout == "block" && p.metric("tierfs_cold_reads_waiting") == 0 {
				t.Error("no read waits any more: the readers did not end before theirs")
			}
			p.must(faulty.Set(p.ctx, proxy.Pass))
			for _, start := range p.starts {
				p.comesBack("cold-0" + stem(start) + ".log")
			}
			p.stop()
		})
	}
}

// comesBack retries reading a segment until it succeeds. A hung fetch stays hung, so reads of the
// same range time out at first.
func (p *plain) comesBack(name string) {
	p.t.Helper()
	p.eventually(name+" is readable again", func() bool {
		got, err := p.cold(name)
		if !errors.Is(err, unix.EIO) && (err != nil || !bytes.Equal(got, p.logs[name])) {
			p.t.Fatalf("%s: %d bytes of %d, %v", name, len(got), len(p.logs[name]), err)
		}
		return err == nil
	})
}

// killed starts a reader, waits until it hangs, ends it by a signal, and waits until it is gone.
func (p *plain) killed(script, name string, by syscall.Signal) {
	p.t.Helper()
	reader, err := child.Start(exec.Command("sh", "-c", script, p.view(name)))
	p.must(err)
	p.hangs(reader)
	p.must(reader.Signal(by))
	select {
	case <-reader.Done():
		if reader.ExitCode() == 0 {
			p.t.Errorf("%s of %s has read something", script, name)
		}
	case <-p.ctx.Done():
		p.t.Errorf("%s does not end by %v", script, by)
		p.must(reader.Kill())
	}
}

// hangs waits until a process sleeps in a read of the mount.
func (p *plain) hangs(reader *child.Process) {
	p.t.Helper()
	p.eventually("the reader hangs", func() bool {
		call, err := os.ReadFile(filepath.Join("/proc", fmt.Sprint(reader.PID()), "syscall"))
		return err == nil && strings.HasPrefix(string(call), fmt.Sprint(syscall.SYS_READ, " ")) && p.metric("tierfs_cold_reads_waiting") > 0
	})
}
