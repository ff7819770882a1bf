//go:build nightly

package mount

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

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// TestDamages injects each kind of damage into a separate partition of one backing directory, next
// to intact partitions. `tierfs check` finds each and changes nothing. A mount logs the damage,
// serves the remaining data, and keeps tiering the other partitions.
func TestDamages(t *testing.T) {
	t.Parallel()
	damages := slices.Concat(damagedMarkers(), damagedObjects(), damagedFiles())
	topics := []string{"good", "registry"}
	for _, d := range damages {
		topics = append(topics, d.topic)
	}
	p := fixture.NewPlain(t, fixture.FSStore(t), "", topics...)
	p.ExpectedFindings = []string{""} // the findings are checked individually below
	for _, d := range damages {
		if d.fresh != nil {
			d.fresh(p, d.topic+"-0")
		}
	}
	strangeNames(p)
	p.Mount()
	t.Logf("evict: %s", p.Evict())
	p.VerifySegment("good-0" + log) // its chunks are cached
	p.Stop()
	if found := p.Check(); len(found) != freshFindings(damages) {
		t.Errorf("before anything was damaged there are %d findings:\n%s", len(found), strings.Join(found, "\n"))
	}
	for _, d := range damages {
		if d.inject != nil {
			d.inject(p, d.topic+"-0")
		}
	}
	own := damageState(p)

	backingDir, bucket := fixture.Snapshot(t, p.Path("")), snapshotBucket(p)
	found, deep := p.Check(), p.Check("--deep")
	fixture.Unchanged(t, backingDir, fixture.Snapshot(t, p.Path("")))
	fixture.Unchanged(t, bucket, snapshotBucket(p))
	p.Mount()
	checkTieringContinues(p)
	online, onlineDeep := p.Check(), p.Check("--deep")
	for _, d := range damages {
		t.Run(d.topic, func(t *testing.T) {
			checkServes(t, p, d)
			d.found(t, found, deep)
			if d.mounted != nil {
				d.finds = d.mounted
			}
			if !d.repaired {
				d.found(t, online, onlineDeep)
			}
		})
	}
	t.Run("state", func(t *testing.T) { checkStateReported(t, p, own, found, online) })
	p.Metric("tierfs_segments") // the metrics page is complete
	if n := p.Metric("tierfs_quarantined_segments"); n < 8 {
		t.Errorf("%v segments are quarantined", n)
	}
	p.Stop()
	for _, d := range damages {
		if !d.repaired && !d.evicted {
			fixture.Unchanged(t, d.inSnapshot(backingDir), d.inSnapshot(fixture.Snapshot(t, p.Path(""))))
		}
	}
}

// freshFindings returns the number of findings for the damage that is injected before the first
// mount.
func freshFindings(damages []damage) int {
	n := 0
	for _, d := range damages {
		if d.fresh != nil && len(d.finds) > 0 && !d.deep {
			n++
			if d.finds[0] == log && d.finds[1] != "is a symbolic link" {
				n++ // its index is a hole
			}
		}
	}
	return n
}

// snapshotBucket returns a snapshot of the store, without its directory for incomplete writes.
func snapshotBucket(p *fixture.Plain) map[string]string {
	p.T.Helper()
	all := fixture.Snapshot(p.T, p.Store.Root)
	delete(all, "/.tierfs-tmp")
	return all
}

// inSnapshot returns the files of the first segment in a snapshot, except for a marker that was set
// aside.
func (d damage) inSnapshot(all map[string]string) map[string]string {
	kept := map[string]string{}
	for path, say := range all {
		if at := strings.Index(path, fixture.BaseName(0)[1:]); at >= 0 && strings.HasPrefix(path, "/"+d.topic+"-0/") {
			kept["/"+d.topic+"-0/"+path[at:]] = say
		}
	}
	return kept
}

// checkServes reads the remaining data of the partition, and checks the daemon's log for the
// damage.
func checkServes(t *testing.T, p *fixture.Plain, d damage) {
	dir := d.topic + "-0"
	name := dir + log
	if d.evicted {
		p.In(t).Eventually("the object replaces the damaged file", func() bool {
			_, err := os.Lstat(p.Path(dir + remote))
			return err == nil
		})
		p.Logs[name] = p.Logs["good-0"+log] // all partitions began with the same segments
	}

	switch got, err := p.ReadCold(name); {
	case d.lost:
		if !errors.Is(err, unix.EIO) {
			t.Errorf("the first segment gives %d bytes, %v", len(got), err)
		}
	case d.differs:
		checkSameType(t, p, name)
	default:
		want, localErr := os.ReadFile(p.Path(name)) // local data is served unchanged
		if localErr != nil {
			want = p.Logs[name]
		}
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("the first segment gives %d bytes of %d, %v", len(got), len(want), err)
		}
	}
	for _, start := range p.BaseOffsets[1:] {
		p.VerifySegment(dir + fixture.BaseName(start) + ".log")
	}
	if len(d.wantLog) > 0 && !fixture.HasLine(strings.Split(p.Daemon.Log().Text(), "\n"), d.wantLog) {
		t.Errorf("tierfs does not say %q", d.wantLog)
	}
}

// checkSameType compares a file's type in the mount and in the backing directory.
func checkSameType(t *testing.T, p *fixture.Plain, name string) {
	view, err := os.Lstat(p.View(name))
	backingInfo, backingErr := os.Lstat(p.Path(name))
	if errors.Is(err, os.ErrNotExist) != errors.Is(backingErr, os.ErrNotExist) {
		t.Errorf("through the mount: %v, in the backing directory: %v", err, backingErr)
	} else if err == nil && backingErr == nil && view.Mode() != backingInfo.Mode() {
		t.Errorf("through the mount it is %v, in the backing directory %v", view.Mode(), backingInfo.Mode())
	}
}

// found looks for the damage in what a check and a deep check found.
func (d damage) found(t *testing.T, shallow, deep []string) {
	t.Helper()
	ours := func(lines []string) []string {
		return slices.DeleteFunc(slices.Clone(lines), func(l string) bool { return !strings.HasPrefix(l, d.topic+"-0/") })
	}
	shallow, deep = ours(shallow), ours(deep)
	if len(d.finds) == 0 && len(deep) > 0 {
		t.Errorf("a check finds %q", deep)
	}
	if len(d.finds) > 0 && (!fixture.HasLine(deep, d.finds) || fixture.HasLine(shallow, d.finds) == d.deep) {
		t.Errorf("a check finds %q, a deep one %q; want %q", shallow, deep, d.finds)
	}
}

// checkTieringContinues checks that the intact partition still works. It creates a segment, uploads
// and evicts the previous one, and reads the earlier segments, whose cached chunks are corrupt.
func checkTieringContinues(p *fixture.Plain) {
	p.T.Helper()
	last := p.BaseOffsets[len(p.BaseOffsets)-1]
	more, _, _ := segmenttest.Kafka(last+40, 8, 5, 2000)
	next := "good-0" + fixture.BaseName(last+40) + ".log"
	p.Must(os.WriteFile(p.View(next), more, 0o644))
	p.Logs[next] = more
	p.T.Logf("evict: %s", p.Evict("--topic", "good"))
	if _, err := os.Lstat(p.Path("good-0" + fixture.BaseName(last) + ".remote")); err != nil {
		p.T.Errorf("the segment before the new one is not evicted: %v", err)
	}
	p.VerifySegment(next)
	for _, start := range p.BaseOffsets {
		p.VerifySegment("good-0" + fixture.BaseName(start) + ".log")
	}
	for name, want := range strange {
		if got, err := p.ReadCold(name); err != nil || string(got) != want {
			p.T.Errorf("%q gives %q, %v", name, got, err)
		}
	}
	if entries, err := os.ReadDir(p.View("many")); err != nil || len(entries) != many {
		p.T.Errorf("%d entries of %d, %v", len(entries), many, err)
	}
}

// many is the number of entries in a large directory.
const many = 2000

// strange are files with names that no broker gives.
var strange = map[string]string{
	"new\nline-0/00000000000000000000.log":      "new\nline",
	"no\xffutf8\xc0-0/00000000000000000000.log": "no utf8",
	"good-0/new\nline":                          "file",
	"good-0/\xff\xfe":                           "file",
	"good-0/" + strings.Repeat("x", 255):        "long",
}

func strangeNames(p *fixture.Plain) {
	p.T.Helper()
	for name, content := range strange {
		p.Must(os.MkdirAll(filepath.Dir(p.Path(name)), 0o755))
		p.Write(name, []byte(content))
	}
	p.Must(os.Mkdir(p.Path("many"), 0o755))
	for i := range many {
		p.Write(fmt.Sprintf("many/%d", i), nil)
	}
}
