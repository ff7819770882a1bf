//go:build system

package deleted

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/upload"
	"github.com/tierfs/tierfs/upload/backup"
)

const (
	perBatch    = perSegment / 2 // records
	deleteDelay = time.Minute    // Kafka's file.delete.delay.ms
)

// batch returns the batch of the old topic that was produced at an offset.
func batch(base uint64) []byte {
	b, _, _ := segmenttest.Kafka(base, 1, perBatch, 100)
	return b
}

// keeping returns a mounted broker with a history, which has uploaded the offsets 0 to 39.
func (w *world) keeping(name string, node int, changes ...func(*broker)) *broker {
	b := w.broker(name, node)
	b.history = new(atomic.Int64)
	b.history.Store(int64(period))
	for _, change := range changes {
		change(b)
	}
	b.fill(oldID, 0, 40, "0 0")
	b.mount()
	w.after(settle)
	return b
}

func compacted(b *broker) { b.compacted = true }

func withTails(b *broker) { b.tails = true }

func (b *broker) historyOf(string) time.Duration { return time.Duration(b.history.Load()) }

// reload changes the period of the history, as the daemon does.
func (b *broker) reload(history time.Duration) {
	b.history.Store(int64(history))
	b.loops.Tune(upload.Tuning{DiskHigh: 90, DiskLow: 80})
}

func (b *broker) newBackup(store *bucket.Bucket) *backup.Backup {
	return backup.New(backup.Options{
		Volume: &backup.Tiered{
			Volume: b.volume, Root: b.Root, Prefix: prefix, Manifests: b.manifests, ManifestTimeout: 15 * time.Second,
			KeepsHistory: func(topic string) bool { return b.historyOf(topic) > 0 },
		},
		Store: store, Interval: time.Minute, KeepDeleted: b.keep, History: b.historyOf, Unsaved: b.volume.Removals.Recent.Unsaved(),
		Clock: b.volume.Clock,
	})
}

// replacement restores the broker's volume on a new disk, which is not mounted yet.
func (b *broker) replacement() *broker {
	b.t.Helper()
	b.kill()
	next := b.disk(b.name)
	next.history = b.history
	next.compacted = b.compacted
	if restored, err := next.restore(); !restored || err != nil {
		b.t.Fatalf("restored is %v, with the error %v", restored, err)
	}
	return next
}

// appendTo appends to a file of the mounted volume, and creates it if necessary.
func (b *broker) appendTo(dir, name string, data []byte) {
	b.t.Helper()
	b.In(dir, func(d volume.Dir) {
		var fd int
		e, err := b.volume.Namespace.Lookup(d, name)
		if errors.Is(err, unix.ENOENT) {
			fd, e, err = b.volume.Namespace.Create(d, name, unix.O_RDWR, 0o644)
		} else if err == nil {
			fd, err = e.Handle.Open(b.Root, unix.O_RDWR|unix.O_APPEND)
		}
		b.must(err)
		e.File.Opened(true)
		defer e.File.Release()
		defer e.File.Closed(true)
		defer e.File.Synced()
		defer unix.Close(fd)
		done, err := e.File.Mutate(b.t.Context(), volume.Mutation{Kind: volume.Write})
		b.must(err)
		defer done()
		_, err = unix.Write(fd, data)
		now := unix.NsecToTimeval(time.Now().UnixNano())
		b.must(errors.Join(err, unix.Futimes(fd, []unix.Timeval{now, now})))
	})
}

// produce commits the batches before an offset.
func (b *broker) produce(end uint64) {
	b.produceUnflushed(end)
	b.commit(end)
}

// produceUnflushed is produce without a new recovery point, so the records cannot be evicted.
func (b *broker) produceUnflushed(end uint64) {
	for base := b.end; base < end; base += perBatch {
		b.appendTo(partition, backing.SegmentName(b.active), batch(base))
	}
	b.end = end
	b.checkpoint(bucket.WatermarkFile, end)
}

func (b *broker) roll() {
	b.appendTo(partition, segment.FormatBaseOffset(b.active)+".index", nil)
	b.appendTo(partition, segment.FormatBaseOffset(b.active)+".timeindex", nil)
	b.active = b.end
	b.appendTo(partition, backing.SegmentName(b.active), nil)
}

// eachFile calls do with the names that the files of some segments have or may have.
func (b *broker) eachFile(starts []uint64, do func(d volume.Dir, name string) error) {
	b.t.Helper()
	b.In(partition, func(d volume.Dir) {
		for _, start := range starts {
			b.must(do(d, backing.SegmentName(start)))
			for _, suffix := range []string{".index", ".timeindex"} {
				if err := do(d, segment.FormatBaseOffset(start)+suffix); !errors.Is(err, unix.ENOENT) {
					b.must(err)
				}
			}
		}
	})
}

func (b *broker) renameSegments(from, to string, starts ...uint64) {
	b.t.Helper()
	b.eachFile(starts, func(d volume.Dir, name string) error { return b.volume.Namespace.Rename(d, name+from, d, name+to, 0) })
}

func (b *broker) unlinkSegments(starts ...uint64) {
	b.t.Helper()
	b.eachFile(starts, func(d volume.Dir, name string) error { return b.volume.Namespace.Unlink(d, name+".deleted") })
}

// beginRetention removes the first segments as retention does, but does not unlink them yet.
func (b *broker) beginRetention(starts ...uint64) {
	b.t.Helper()
	b.epochs(fmt.Sprint("0 ", starts[len(starts)-1]+perSegment))
	b.renameSegments("", ".deleted", starts...)
}

func (b *broker) retention(starts ...uint64) {
	b.t.Helper()
	b.beginRetention(starts...)
	b.after(deleteDelay)
	b.unlinkSegments(starts...)
}

// beginCleaning runs a pass of the cleaner over all sealed segments, but does not unlink them yet.
// Only their last batch remains.
func (b *broker) beginCleaning(starts ...uint64) {
	b.t.Helper()
	base := segment.FormatBaseOffset(starts[0])
	b.appendTo(partition, base+".log.cleaned", batch(b.active-perBatch))
	b.appendTo(partition, base+".index.cleaned", nil)
	b.appendTo(partition, base+".timeindex.cleaned", nil)
	b.renameSegments(".cleaned", ".swap", starts[0])
	b.renameSegments("", ".deleted", starts...)
	b.renameSegments(".swap", "", starts[0])
	const file = "cleaner-offset-checkpoint"
	b.appendTo(".", file+".tmp", fmt.Appendf(nil, "0\n1\nt 0 %d\n", b.active))
	b.In(".", func(d volume.Dir) { b.must(b.volume.Namespace.Rename(d, file+".tmp", d, file, 0)) })
}

func (b *broker) clean(starts ...uint64) {
	b.t.Helper()
	b.beginCleaning(starts...)
	b.after(deleteDelay)
	b.unlinkSegments(starts...)
}

func (b *broker) historyFiles() []string {
	files, err := filepath.Glob(filepath.Join(b.Dir, backing.StateDir, bucket.HistoryDir, "*"))
	b.must(err)
	return files
}

// refuseSegments makes all uploads of segments fail.
func (w *world) refuseSegments() {
	w.store.SetHook(func(_ context.Context, op, key string) error {
		if op == "put" && strings.HasSuffix(key, bucket.LogSuffix) {
			return objstore.ErrTransient
		}
		return nil
	})
}

// ranges formats the ascending base offsets of batches, as in "0-10 25-40".
func ranges(bases []uint64) string {
	var all []string
	for len(bases) > 0 {
		n := 1
		for n < len(bases) && bases[n] == bases[n-1]+perBatch {
			n++
		}
		all = append(all, fmt.Sprintf("%d-%d", bases[0], bases[n-1]+perBatch))
		bases = bases[n:]
	}
	return strings.Join(all, " ")
}

// read returns the base offsets of the batches in the catalog's log of the old topic. It compares
// their bytes with those produced.
func (w *world) read(includeRemoved bool) (bases []uint64) {
	w.t.Helper()
	return w.readQuery(catalog.ReadQuery{Partition: catalog.Partition{Name: partition, TopicID: oldID, Cluster: cluster}, IncludeRemoved: includeRemoved})
}

func (w *world) readQuery(q catalog.Query) []uint64 {
	w.t.Helper()
	l, bases := w.readLog(q)
	if findings := l.Findings(); len(findings) > 0 {
		w.t.Errorf("the log %q has the findings %v", ranges(bases), findings)
	}
	return bases
}

// readLog is readQuery for a log that may have findings.
func (w *world) readLog(q catalog.Query) (_ *catalog.Reader, bases []uint64) {
	w.t.Helper()
	ctx := w.t.Context()
	l, err := w.catalog().OpenLog(ctx, q)
	w.must(err)
	var data bytes.Buffer
	for _, s := range l.Segments {
		w.must(l.Read(ctx, s, func(r io.Reader) error {
			_, err := data.ReadFrom(r)
			return err
		}))
	}
	w.must(l.ReadTail(ctx, &data))
	for data.Len() > 0 {
		base := binary.BigEndian.Uint64(data.Bytes())
		if want := batch(base); !bytes.Equal(data.Next(len(want)), want) {
			w.t.Fatalf("the batch at offset %d has other bytes than were produced", base)
		}
		if base+perBatch > l.Start {
			bases = append(bases, base)
		}
	}
	return l, bases
}

// wantLogs checks the offsets of the old topic without and with its history.
func (w *world) wantLogs(current, withHistory string) {
	w.t.Helper()
	if got, all := ranges(w.read(false)), ranges(w.read(true)); got != current || all != withHistory {
		w.t.Fatalf("the log is %q, and %q with its history; want %q and %q", got, all, current, withHistory)
	}
}

// copies returns how many unencrypted objects contain a batch.
func (w *world) copies(base uint64) (n int) {
	want := batch(base)
	for _, key := range w.store.Keys() {
		if data, _ := w.store.Bytes(key); bytes.Contains(data, want) {
			n++
		}
	}
	return n
}

// wantInBucket checks which of the offsets below 300 are in any object.
func (w *world) wantInBucket(want string) {
	w.t.Helper()
	var bases []uint64
	for base := uint64(0); base < 300; base += perBatch {
		if w.copies(base) > 0 {
			bases = append(bases, base)
		}
	}
	if got := ranges(bases); got != want {
		w.t.Fatalf("the bucket has the offsets %q, want %q, in %q", got, want, w.store.Keys())
	}
}

// wantNoHistory checks that only the current offsets remain, and no history manifest.
func (w *world) wantNoHistory(current string, brokers ...*broker) {
	w.t.Helper()
	w.wantInBucket(current)
	left := w.keys("/history-")
	for _, b := range brokers {
		left = slices.Concat(left, b.historyFiles())
	}
	if len(left) > 0 {
		w.t.Fatalf("%q remain", left)
	}
}
