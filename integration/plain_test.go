package integration

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/segment/segmenttest"
)

// plain is a directory as a stopped Kafka leaves it, with a daemon and no broker. Every partition
// has the same segments. The segments of a held-back topic are uploaded, but the broker's
// checkpoints prevent their eviction.
type plain struct {
	t      *testing.T
	ctx    context.Context
	source string
	store  rig.Store
	daemon *daemon.Daemon
	below  *os.File          // the backing directory, opened before the mount covers it
	logs   map[string][]byte // by path relative to the backing directory
	starts []uint64          // base offsets of a partition's segments, the active one last

	announced []string // expected findings of the final check
}

// segmentsOf is the number of segments in each partition of a plain fixture.
const segmentsOf = 4

// newPlain makes partition 0 of each topic; a topic that begins with "held" is held back, one that
// begins with "large" has segments of 5 MB.
func newPlain(t *testing.T, store rig.Store, settings string, topics ...string) *plain {
	t.Helper()
	return newPlainIn(t, t.TempDir(), store, settings, topics...)
}

// newPlainIn is like newPlain, but creates the backing directory in root.
func newPlainIn(t *testing.T, root string, store rig.Store, settings string, topics ...string) *plain {
	t.Helper()
	limit := 3 * wait.Timeout() // far more than any test needs on an idle machine
	if soak() {
		limit = 30 * time.Minute
	}
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)
	root, err := filepath.EvalSymlinks(root)
	p := &plain{t: t, ctx: ctx, source: filepath.Join(root, "data"), store: store, logs: map[string][]byte{}}
	p.must(err)
	p.must(os.Mkdir(p.source, 0o755))
	p.below, err = os.Open(p.source)
	p.must(err)
	t.Cleanup(func() { p.must(p.below.Close()) })
	p.write("meta.properties", []byte("version=1\nnode.id=1\n"))
	checkpoint := ""
	for _, topic := range topics {
		p.partition(topic + "-0")
		if !strings.HasPrefix(topic, "held") {
			checkpoint += topic + " 0 1000000\n"
		}
	}
	checkpoint = fmt.Sprintf("0\n%d\n%s", strings.Count(checkpoint, "\n"), checkpoint)
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		p.write(name, []byte(checkpoint))
	}
	p.daemon, err = daemon.New(daemon.Options{Binary: checkedFor(store), Dir: t.TempDir(), BackingDir: p.source, Settings: store.Settings + settings, Env: store.Env})
	p.must(err)
	t.Cleanup(p.close)
	return p
}

func (p *plain) close() {
	if err := p.daemon.Close(); err != nil {
		p.t.Error(err)
	}
	log := p.daemon.Log().Text()
	for _, bad := range []string{"panic", "DATA RACE", "goroutine "} {
		if at := strings.Index(log, bad); at >= 0 {
			p.t.Errorf("tierfs said %q:\n%.4000s", bad, log[at:])
		}
	}
	consistent(p.t, p.daemon, p.source, p.announced)
	if p.t.Failed() {
		p.t.Logf("tierfs:\n%s", p.daemon.Log().Tail(60))
	}
}

func (p *plain) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// partition makes a directory with segments of 40 records, or of 2,500.
func (p *plain) partition(dir string) {
	p.t.Helper()
	p.must(os.Mkdir(p.path(dir), 0o755))
	p.starts = nil
	next, batches := uint64(0), 8
	if strings.HasPrefix(dir, "large") {
		batches = 500
	}
	for range segmentsOf {
		log, index, end := segmenttest.Kafka(next, batches, 5, 2000)
		p.starts = append(p.starts, next)
		name := fmt.Sprintf("%s/%020d", dir, next)
		p.logs[name+".log"] = log
		p.write(name+".log", log)
		p.write(name+".index", index)
		next = end
	}
}

// path returns the path of a backing file, which works whether or not the mount exists.
func (p *plain) path(name string) string {
	return filepath.Join(fmt.Sprintf("/proc/self/fd/%d", p.below.Fd()), name)
}

// view returns the path at which the broker sees a file.
func (p *plain) view(name string) string { return filepath.Join(p.source, name) }

// write writes a backing file.
func (p *plain) write(name string, data []byte) {
	p.t.Helper()
	p.must(os.WriteFile(p.path(name), data, 0o644))
}

// read reads a backing file.
func (p *plain) read(name string) []byte {
	p.t.Helper()
	data, err := os.ReadFile(p.path(name))
	p.must(err)
	return data
}

func (p *plain) mount() {
	p.t.Helper()
	p.must(p.daemon.Start(p.ctx))
}

func (p *plain) stop() {
	p.t.Helper()
	p.must(p.daemon.Stop())
}

// evict uploads and evicts all eligible segments of the topics that the flags select.
func (p *plain) evict(flags ...string) string {
	p.t.Helper()
	out, err := p.daemon.Do(p.ctx, append([]string{"evict", "--all", p.source}, flags...)...)
	p.must(err)
	return out
}

func (p *plain) metric(name string, labels ...string) float64 {
	p.t.Helper()
	value, err := p.daemon.Metric(p.ctx, name, labels...)
	p.must(err)
	return value
}

// whole reads a segment through the mount, bypassing the page cache, and verifies its contents.
func (p *plain) whole(name string) {
	p.t.Helper()
	got, err := p.cold(name)
	if err != nil || !bytes.Equal(got, p.logs[name]) {
		p.t.Errorf("%s: %d bytes of %d, %v", name, len(got), len(p.logs[name]), err)
	}
}

// cold reads a file through the mount, bypassing the page cache.
func (p *plain) cold(name string) ([]byte, error) {
	p.t.Helper()
	if err := rig.DropFile(p.view(name)); err != nil {
		return nil, err
	}
	return os.ReadFile(p.view(name))
}

// check runs `tierfs check` with the flags and returns its output. The exit status must be 1 if
// there are findings, and 0 otherwise.
func (p *plain) check(flags ...string) []string {
	p.t.Helper()
	args := append([]string{"check", "--all", "--config", p.daemon.Config()}, flags...)
	r, err := p.daemon.Run(p.ctx, append(args, p.source)...)
	p.must(err)
	lines := strings.Split(strings.TrimRight(r.Stdout, "\n"), "\n")
	findings := lines[:len(lines)-1]
	if want := min(len(findings), 1); r.Code != want || !strings.HasSuffix(lines[len(lines)-1], " "+english.Plural(len(findings), "finding", "")) {
		p.t.Errorf("tierfs check: exit status %d, %d findings, %q: %s", r.Code, len(findings), lines[len(lines)-1], r.Stderr)
	}
	return findings
}

// picture returns a snapshot of a tree: types, modes, times and contents, except for the reserve's
// contents.
func picture(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(dir+"/.", func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		st := info.Sys().(*syscall.Stat_t)
		say := fmt.Sprint(info.Mode(), " inode ", st.Ino, " size ", info.Size(), " time ", info.ModTime().UnixNano(), " owner ", st.Uid, " links ", st.Nlink)
		switch {
		case strings.Contains(path, "/.tierfs/reserve/"): // hundreds of MiB of filler
		case info.Mode().IsRegular():
			var data []byte
			if data, err = os.ReadFile(path); err == nil {
				say += fmt.Sprintf(" sum %x", sha256.Sum256(data))
			}
		case info.Mode()&fs.ModeSymlink != 0:
			var target string
			target, err = os.Readlink(path)
			say += " to " + target
		}
		all[strings.TrimPrefix(path, dir)] = say
		return err
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	return all
}
