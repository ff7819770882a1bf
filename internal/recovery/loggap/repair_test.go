package loggap

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// A logDir is a log directory after a crash. Its partition has segments at 0, 100, 200 and 300 with
// ten batches of ten records each, and the recovery point 100.
type logDir struct {
	testing.TB
	path, partition string
	root            int
	batch           int // size in bytes
	log             bytes.Buffer
	options         Options
}

func newLogDir(t testing.TB, partition string) *logDir {
	d := &logDir{TB: t, path: t.TempDir(), partition: partition}
	root, err := os.Open(d.path)
	d.must(err)
	t.Cleanup(func() { d.must(root.Close()) })
	d.root = int(root.Fd())
	d.options = Options{Root: d.root, Log: slog.New(slog.NewTextHandler(&d.log, nil))}
	d.must(os.Mkdir(filepath.Join(d.path, backing.StateDir), 0o700))
	d.write(backing.StateDir+"/"+backing.LockFile, nil)
	d.must(os.Mkdir(filepath.Join(d.path, partition), 0o750))
	for base := uint64(0); base <= 300; base += 100 {
		d.segment(base)
	}
	d.checkpoint(recoveryPointFile, 100)
	return d
}

func (d *logDir) must(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

func (d *logDir) write(name string, data []byte) {
	d.must(os.WriteFile(filepath.Join(d.path, name), data, 0o644))
}

func (d *logDir) name(base uint64, suffix string) string {
	return d.partition + "/" + segment.FormatBaseOffset(base) + suffix
}

func (d *logDir) remove(base uint64, suffixes ...string) {
	for _, suffix := range suffixes {
		d.must(os.Remove(filepath.Join(d.path, d.name(base, suffix))))
	}
}

func (d *logDir) segment(base uint64) {
	log, _, _ := segmenttest.Kafka(base, 10, 10, 100)
	d.batch = len(log) / 10
	d.write(d.name(base, ".log"), log)
	d.write(d.name(base, ".snapshot"), []byte("snapshot"))
	d.indexes(base, 89, 99)
}

// indexes writes indexes whose last entries have these relative offsets.
func (d *logDir) indexes(base uint64, offset, newest uint32) {
	be := binary.BigEndian
	d.write(d.name(base, ".index"), be.AppendUint32(be.AppendUint32(nil, offset), offset/10*uint32(d.batch)))
	d.write(d.name(base, ".timeindex"), be.AppendUint32(be.AppendUint64(nil, 1), newest))
}

func (d *logDir) checkpoint(name string, offset uint64) {
	topic, _, _ := strings.Cut(d.partition, "-")
	d.write(name, fmt.Appendf(nil, "0\n1\n%s 0 %d\n", topic, offset))
}

// truncate leaves so many bytes of a segment.
func (d *logDir) truncate(base uint64, size int) {
	d.must(os.Truncate(filepath.Join(d.path, d.name(base, ".log")), int64(size)))
}

// lose removes the offsets 170 to 199 as a crash does: the indexes still name them.
func (d *logDir) lose() { d.truncate(100, 7*d.batch) }

// omit removes the same offsets from the indexes too.
func (d *logDir) omit() {
	d.lose()
	d.indexes(100, 59, 69)
}

// files returns the content of every file, by its path.
func (d *logDir) files() map[string]string {
	files := map[string]string{}
	d.must(fs.WalkDir(os.DirFS(d.path), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(filepath.Join(d.path, name))
		files[name] = string(b)
		return err
	}))
	return files
}

// repairs runs Repair, and checks that it moves Kafka's files from the offset next on into the
// directory of the missing offsets and changes nothing else. With missing empty nothing may move.
func (d *logDir) repairs(before map[string]string, missing string, next uint64) {
	d.Helper()
	d.must(Repair(d.Context(), d.options))
	aside, want := filepath.Join(d.partition, asideDir, missing), map[string]string{}
	for name, content := range before {
		dir, file := filepath.Split(name)
		if base, _, ok := segment.ParseBaseOffset(file); ok && missing != "" && base >= next && dir == d.partition+"/" && !backing.Hidden(file) {
			name = filepath.Join(aside, file)
		}
		want[name] = content
	}
	if got := d.files(); !maps.Equal(got, want) {
		d.Errorf("files:\n%v\nwant:\n%v", slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want)))
	}
	if missing != "" && !strings.Contains(d.log.String(), "set_aside="+aside+"\n") {
		d.Errorf("the log does not name %s: %s", aside, &d.log)
	}
}

func TestRepairsLostWrites(t *testing.T) {
	for _, c := range []struct {
		name, partition, missing string
		damage                   func(d *logDir)
	}{
		{"last batches", "t-0", "170-199", (*logDir).lose},
		{"all batches", "t-0", "100-199", func(d *logDir) { d.truncate(100, 0) }},
		{"no index names the offsets", "t-0", "170-199", (*logDir).omit},
		{"no indexes", "t-0", "170-199", func(d *logDir) { d.lose(); d.remove(100, ".index", ".timeindex") }},
		{"empty next segment", "t-0", "170-199", func(d *logDir) {
			d.lose()
			d.truncate(200, 0)
			d.remove(300, ".log", ".index", ".timeindex", ".snapshot")
		}},
		{"two gaps", "t-0", "170-199", func(d *logDir) { d.lose(); d.truncate(200, d.batch) }},
		{"later segment is uploaded", "t-0", "170-199", func(d *logDir) { d.lose(); d.write(d.name(200, ".uploaded"), nil) }},
		{"recovery point inside the segment", "t-0", "170-199", func(d *logDir) { d.omit(); d.checkpoint(recoveryPointFile, 170) }},
		{"empty checkpoint", "t-0", "170-199", func(d *logDir) { d.lose(); d.write(recoveryPointFile, nil) }},
		{"future replica", "t-0.0123456789abcdef0123456789abcdef-future", "170-199", (*logDir).omit},
		{"compacted, by the time index", "t-0", "190-199", func(d *logDir) { d.truncate(100, 9*d.batch); d.checkpoint(cleanerFile, 100) }},
		{"compacted, by a padded offset index", "__consumer_offsets-0", "170-199", func(d *logDir) {
			d.lose()
			d.indexes(100, 89, 5)
			d.must(os.Truncate(filepath.Join(d.path, d.name(100, ".index")), 4096))
		}},
		{"compacted, torn", "__consumer_offsets-0", "160-199", func(d *logDir) { d.indexes(100, 9, 9); d.truncate(100, 7*d.batch-1) }},
		{"compacted, preallocated", "__consumer_offsets-0", "170-199", func(d *logDir) { d.omit(); d.truncate(100, 10*d.batch) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newLogDir(t, c.partition)
			c.damage(d)
			d.repairs(d.files(), c.missing, 200)
			d.log.Reset()
			d.repairs(d.files(), "", 0)
			if d.log.Len() > 0 {
				t.Errorf("the second repair logged: %s", &d.log)
			}
		})
	}
}

func TestLeavesOtherLogsAlone(t *testing.T) {
	for _, c := range []struct {
		name, partition string
		warns           bool
		change          func(d *logDir)
	}{
		{"no gap", "t-0", false, func(*logDir) {}},
		{"wrong index", "t-0", false, func(d *logDir) { d.write(d.name(100, ".index"), []byte{0, 0, 1, 0, 0, 0, 0, 9}) }},
		{"older batches appended", "t-0", false, func(d *logDir) {
			log, err := os.ReadFile(filepath.Join(d.path, d.name(100, ".log")))
			d.must(err)
			d.write(d.name(100, ".log"), append(log, log[:d.batch]...))
		}},
		{"short active segment", "t-0", false, func(d *logDir) { d.truncate(300, d.batch) }},
		{"clean shutdown", "t-0", false, func(d *logDir) { d.lose(); d.write(cleanShutdownFile, nil) }},
		{"first mount", "t-0", false, func(d *logDir) { d.lose(); d.must(os.RemoveAll(filepath.Join(d.path, backing.StateDir))) }},
		{"another broker", "t-0", false, func(d *logDir) { d.lose(); d.options.Layout = layout.Iggy }},
		{"deleted replica", "t-0.0123456789abcdef0123456789abcdef-delete", false, (*logDir).lose},
		{"below the recovery point", "t-0", false, func(d *logDir) { d.lose(); d.checkpoint(recoveryPointFile, 200) }},
		{"below the log start", "t-0", false, func(d *logDir) { d.lose(); d.checkpoint(logStartFile, 200) }},
		{"below the cleaner's checkpoint", "t-0", false, func(d *logDir) { d.omit(); d.checkpoint(cleanerFile, 200) }},
		{"before an evicted segment", "t-0", false, func(d *logDir) { d.lose(); d.remove(200, ".log"); d.write(d.name(200, ".remote"), nil) }},
		{"uploaded", "t-0", false, func(d *logDir) { d.lose(); d.write(d.name(100, ".uploaded"), nil) }},
		{"log file removed", "t-0", false, func(d *logDir) { d.remove(200, ".log") }},
		{"cleaned earlier", "t-0", true, func(d *logDir) { d.omit(); d.checkpoint(cleanerFile, 0) }},
		{"being cleaned", "t-0", true, func(d *logDir) { d.omit(); d.write(d.name(0, ".log.cleaned"), nil) }},
		{"marked as compacted", "t-0", true, func(d *logDir) {
			d.omit()
			d.write("t-0/"+backing.PartitionFile, fmt.Appendf(nil, `{"never":%q}`, layout.Compaction))
		}},
		{"copied from a compacted leader", "t-0", true, func(d *logDir) {
			d.omit()
			log := d.files()[d.name(100, ".log")]
			d.write(d.name(100, ".log"), []byte(log[:d.batch]+log[2*d.batch:]))
		}},
		{"internal topic", "__consumer_offsets-0", true, (*logDir).omit},
		{"no recovery point", "t-0", true, func(d *logDir) { d.omit(); d.write(recoveryPointFile, []byte("0\n0\n")) }},
		{"flushed beyond the segment's end", "t-0", true, func(d *logDir) { d.omit(); d.checkpoint(recoveryPointFile, 171) }},
		{"unreadable segment", "t-0", true, func(d *logDir) {
			d.remove(100, ".index")
			d.must(os.Mkdir(filepath.Join(d.path, d.name(100, ".index")), 0o755))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newLogDir(t, c.partition)
			c.change(d)
			d.repairs(d.files(), "", 0)
			if c.warns != strings.Contains(d.log.String(), "partition="+c.partition) {
				t.Errorf("a warning is expected: %t; log: %s", c.warns, &d.log)
			}
		})
	}
}

func TestInterruptedRepair(t *testing.T) {
	const files = 8
	crash := errors.New("crash")
	for moves := 1; moves < files; moves++ {
		d := newLogDir(t, "t-0")
		d.lose()
		before, o, left := d.files(), d.options, moves
		o.moved = func() error {
			left--
			if left == 0 {
				return crash
			}
			return nil
		}
		if err := Repair(t.Context(), o); !errors.Is(err, crash) {
			t.Fatalf("after %d moves: %v", moves, err)
		}
		d.repairs(before, "170-199", 200)
	}
}

func TestRecurringGapKeepsBothCopies(t *testing.T) {
	d := newLogDir(t, "t-0")
	d.lose()
	d.repairs(d.files(), "170-199", 200)
	d.segment(200)
	d.repairs(d.files(), "170-199.2", 200)

	setAside := Watch(d.root)
	for want := []string{"t-0/tierfs-gaps/170-199", "t-0/tierfs-gaps/170-199.2"}; ; want = want[1:] {
		if got := setAside(); !slices.Equal(got, want) {
			t.Errorf("set aside: %v, want %v", got, want)
		}
		if len(want) == 0 {
			break
		}
		d.must(os.RemoveAll(filepath.Join(d.path, want[0])))
	}
}

func TestMountedDirectoryIsRefused(t *testing.T) {
	d := newLogDir(t, "t-0")
	d.lose() // as any segment looks until the kernel has written it back
	lock, err := backing.Lock(d.root)
	d.must(err)
	defer unix.Close(lock)
	before := d.files()
	if err := Repair(t.Context(), d.options); !errors.Is(err, backing.ErrServed) || !maps.Equal(before, d.files()) {
		t.Errorf("Repair returned %v, or moved files", err)
	}
}

// FuzzRepair checks that no content of a segment or its indexes makes Repair fail or lose a file.
func FuzzRepair(f *testing.F) {
	log, index, _ := segmenttest.Kafka(100, 10, 10, 500)
	f.Add(log, index, make([]byte, 12))
	f.Add(log[:len(log)/2], index[:len(index)-1], []byte{1})
	f.Fuzz(func(t *testing.T, log, index, timeIndex []byte) {
		d := newLogDir(t, "t-0")
		d.write(d.name(100, ".log"), log)
		d.write(d.name(100, ".index"), index)
		d.write(d.name(100, ".timeindex"), timeIndex)
		before := slices.Sorted(maps.Values(d.files()))
		d.must(Repair(t.Context(), d.options))
		if !slices.Equal(before, slices.Sorted(maps.Values(d.files()))) {
			t.Error("a file was lost or changed")
		}
	})
}

// BenchmarkRepair checks 1,000 partitions of 20 segments, of which one is rolled and unflushed.
func BenchmarkRepair(b *testing.B) {
	d := newLogDir(b, "t-0")
	checkpoint := "0\n1000\n"
	for i := range 1000 {
		d.partition = fmt.Sprint("many-", i)
		d.must(os.Mkdir(filepath.Join(d.path, d.partition), 0o755))
		for n := range uint64(20) {
			d.segment(n * 100)
		}
		checkpoint += fmt.Sprintf("many %d 1800\n", i)
	}
	d.write(recoveryPointFile, []byte(checkpoint))
	for b.Loop() {
		d.must(Repair(b.Context(), d.options))
	}
}

// A Kafka that was refused on the unmounted directory has emptied the checkpoint. The mount puts the
// saved copy back only after the repair.
func TestUsesSavedRecoveryPoints(t *testing.T) {
	d := newLogDir(t, "t-0")
	d.omit()
	d.must(backing.Guard(d.root, "tierfs"))
	d.must(backing.SaveRecoveryPoints(d.root))
	d.write(recoveryPointFile, []byte("0\n0\n"))
	d.repairs(d.files(), "170-199", 200)
}

// A file that cannot be inspected is not a missing one: the broker must not start unrepaired, and the
// records that an earlier repair has set aside must not be overwritten.
func TestFailingStat(t *testing.T) {
	const broken = -1 // every system call on this descriptor fails
	if err := Repair(t.Context(), Options{Root: broken}); !errors.Is(err, unix.EBADF) {
		t.Errorf("the repair returns %v", err)
	}
	if name, err := asideName(broken, gap{}, []string{"0.log"}); !errors.Is(err, unix.EBADF) {
		t.Errorf("the files go to %q: %v", name, err)
	}
}
