package check

import (
	"bytes"
	"context"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/marker"
)

// deepChecked is like newChecked with real segment data. The first segment is remote, the second is
// uploaded, the third is only local, and the last is active.
type deepChecked struct {
	location *backing.Location // that the settings name, or nil
	*checked
	starts  []uint64
	logs    [][]byte
	indexes [][]byte
	markers []marker.Marker // of the first two
	done    []Progress
	sharing string // RepairOptions.SharedDir
}

func newDeepChecked(t *testing.T) *deepChecked {
	t.Helper()
	d := &deepChecked{checked: newChecked(t)}
	d.do(os.RemoveAll(d.partition))
	d.do(os.Mkdir(d.partition, 0o700))
	d.write("meta.properties", "")
	start := uint64(0)
	for range 4 {
		log, index, next := segmenttest.Kafka(start, 40, 2, 500)
		d.starts, d.logs, d.indexes = append(d.starts, start), append(d.logs, log), append(d.indexes, index)
		d.write(d.name(len(d.starts)-1, ".log"), string(log))
		d.write(d.name(len(d.starts)-1, ".index"), string(index))
		start = next
	}
	for i, suffix := range []string{".remote", ".uploaded"} {
		rec := marker.Marker{
			Start: d.starts[i], End: d.starts[i+1] - 1, Size: int64(len(d.logs[i])), IndexSize: int64(len(d.indexes[i])),
			Incarnation: d.inc, UploadID: marker.NewUploadID(), LogHash: xxh3.Hash128(d.logs[i]).Bytes(),
		}
		d.markers = append(d.markers, rec)
		d.writeMarker(segment.FormatBaseOffset(rec.Start)+suffix, rec)
		d.putBytes(d.key(rec)+".log", d.logs[i])
		d.putBytes(d.key(rec)+".index", d.indexes[i])
	}
	d.do(os.Remove(filepath.Join(d.path, d.name(0, ".log"))))
	return d
}

// name returns the path of a file of segment i, relative to the backing directory.
func (d *deepChecked) name(i int, suffix string) string {
	return "orders-0/" + segment.FormatBaseOffset(d.starts[i]) + suffix
}

func (d *deepChecked) open(dir string) int {
	d.t.Helper()
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	d.do(err)
	d.t.Cleanup(func() { _ = unix.Close(fd) }) // read only
	return fd
}

func (d *deepChecked) rules() *layout.Broker {
	d.t.Helper()
	broker, err := backing.BrokerOf(d.open(d.path), "", 0)
	d.do(err)
	return broker
}

func (d *deepChecked) putBytes(key string, b []byte) {
	d.t.Helper()
	d.do(storetest.ErrOf(d.store.Put(d.t.Context(), key, objstore.BytesBody(b), objstore.PutOptions{})))
}

func (d *deepChecked) check() ([]string, error) {
	d.t.Helper()
	_, found, err := d.run(func(o *Options) {
		o.Deep = true
		o.Progress = func(p Progress) { d.done = append(d.done, p) }
	})
	return found, err
}

// useBlockChecksums turns the remote segment into one that is verified by block checksums instead of its own, and
// returns the key of its objects.
func (d *deepChecked) useBlockChecksums(log []byte) string {
	d.t.Helper()
	rec := d.markers[0]
	rec.Flags, rec.IndexSize, rec.LogHash = marker.FlagBlockChecksums, 0, xxh3.Hash128(log).Bytes()
	d.writeMarker(segment.FormatBaseOffset(rec.Start)+".remote", rec)
	var checksums segment.BlockChecksumsWriter
	_, _ = checksums.Write(log) // never fails
	d.putBytes(d.key(rec)+".log", log)
	d.putBytes(d.key(rec)+".sums", checksums.Marshal(rec.LogHash))
	return d.key(rec)
}

// deepDamage is a fault that only a deep check finds, with the expected finding, or nil if the
// change is harmless.
type deepDamage struct {
	damage func(d *deepChecked)
	want   func(d *deepChecked) string
}

func deepDamages() map[string]deepDamage {
	flip := func(b []byte) []byte { b = bytes.Clone(b); b[len(b)/2] ^= 1; return b }
	moved := func(index []byte) []byte { // the last entry points into a batch
		index = bytes.Clone(index)
		at := index[len(index)-4:]
		binary.BigEndian.PutUint32(at, binary.BigEndian.Uint32(at)+1)
		return index
	}
	return map[string]deepDamage{
		"nothing": {func(*deepChecked) {}, nil},
		"a local segment": {
			func(d *deepChecked) { d.write(d.name(2, ".log"), string(flip(d.logs[2]))) },
			func(d *deepChecked) string { return d.name(2, ".log") + ": fails verification" },
		},
		"an empty one": {
			func(d *deepChecked) { d.write(d.name(2, ".log"), ""); d.write(d.name(2, ".index"), "") }, nil,
		},
		"one of an old format": {
			func(d *deepChecked) {
				log, index, _ := segmenttest.KafkaOld(d.starts[2], 40, 2, 500)
				d.write(d.name(2, ".log"), string(log))
				d.write(d.name(2, ".index"), string(index))
			}, nil,
		},
		"one that is kept as it is": {
			func(d *deepChecked) { d.useBlockChecksums(flip(d.logs[0])) },
			func(d *deepChecked) string { return d.name(0, ".remote") + ": fails verification" },
		},
		"the sums of one that is kept as it is": {
			func(d *deepChecked) {
				d.putBytes(d.useBlockChecksums(d.logs[0])+".sums", make([]byte, segment.BlockChecksumsSize(int64(len(d.logs[0])))))
			},
			func(d *deepChecked) string { return d.name(0, ".remote") + ": its object " },
		},
		"missing sums": {
			func(d *deepChecked) { d.do(d.store.Delete(d.t.Context(), d.useBlockChecksums(d.logs[0])+".sums")) },
			func(d *deepChecked) string { return ".sums is not in the store" },
		},
		"an uploaded one": {
			func(d *deepChecked) { d.write(d.name(1, ".log"), string(flip(d.logs[1]))) },
			func(d *deepChecked) string { return d.name(1, ".log") + ": does not match the checksum in its marker" },
		},
		"an index beside a local segment": {
			func(d *deepChecked) { d.write(d.name(2, ".index"), string(moved(d.indexes[2]))) },
			func(d *deepChecked) string { return d.name(2, ".index") + ": does not match its segment" },
		},
		"an index beside a remote one": {
			func(d *deepChecked) { d.write(d.name(0, ".index"), string(moved(d.indexes[0]))) },
			func(d *deepChecked) string { return d.name(0, ".index") + ": does not match its segment" },
		},
		"an index that its broker made anew": { // with different but valid entries
			func(d *deepChecked) { d.write(d.name(0, ".index"), string(d.indexes[0][8:])) }, nil,
		},
		"an object": {
			func(d *deepChecked) { d.putBytes(d.key(d.markers[0])+".log", flip(d.logs[0])) },
			func(d *deepChecked) string { return d.name(0, ".remote") + ": its object " },
		},
		"an index's object": {
			func(d *deepChecked) { d.putBytes(d.key(d.markers[0])+".index", moved(d.indexes[0])) },
			func(d *deepChecked) string { return "does not match the segment" },
		},
	}
}

// The deep check gives exactly one finding for each kind of damage, and none for what is
// harmless.
func TestDeepCheckFinds(t *testing.T) {
	for name, tc := range deepDamages() {
		t.Run(name, func(t *testing.T) {
			d := newDeepChecked(t)
			tc.damage(d)
			found, err := d.check()
			switch {
			case err != nil:
				t.Fatal(err)
			case tc.want == nil && len(found) > 0, tc.want != nil && (len(found) != 1 || !strings.Contains(found[0], tc.want(d))):
				t.Errorf("found %q", found)
			}
		})
	}
}

// A segment's objects are deleted between the listing and the read. That is a loss only if the
// segment still exists.
func TestDeepCheckDuringDeletion(t *testing.T) {
	for name, deleted := range map[string]bool{"deleted": true, "lost": false} {
		t.Run(name, func(t *testing.T) {
			d := newDeepChecked(t)
			d.store.SetHook(func(_ context.Context, op, key string) error {
				if op != "get" || !strings.HasPrefix(key, d.key(d.markers[0])) {
					return nil
				}
				if deleted {
					_ = os.Remove(filepath.Join(d.path, d.name(0, ".remote")))
				}
				return objstore.ErrNotFound
			})
			found, err := d.check()
			if err != nil {
				t.Fatal(err)
			}
			lost := slices.ContainsFunc(found, func(f string) bool { return strings.Contains(f, ".log is not in the store") })
			if lost == deleted || (deleted && len(found) > 0) {
				t.Errorf("found %q", found)
			}
		})
	}
}

// An archived object does not prevent the check of other objects.
func TestDeepCheckOfArchivedObject(t *testing.T) {
	d := newDeepChecked(t)
	d.store.SetHook(func(_ context.Context, op, key string) error {
		if op == "get" && strings.HasSuffix(key, ".log") {
			return objstore.ErrArchived
		}
		return nil
	})
	found, err := d.check()
	if err != nil || len(found) != 2 || !strings.Contains(found[0], d.key(d.markers[0])+".log is in an archive storage class") {
		t.Errorf("found %q, %v", found, err)
	}
}

// Progress is reported within a partition, because its objects may take hours.
func TestDeepCheckShowsProgress(t *testing.T) {
	d := newDeepChecked(t)
	if _, err := d.check(); err != nil {
		t.Fatal(err)
	}
	// 2 markers, 3 local segments
	if last := len(d.done) - 1; last < 0 || d.done[last] != (Progress{Done: 5, Total: 5}) {
		t.Errorf("progress %v", d.done)
	}
}

// A segment that changes while it is read is skipped, even if its size and mtime are the same
// afterwards, as after eviction and rehydration.
func TestDeepCheckSkipsChangedSegment(t *testing.T) {
	d := newDeepChecked(t)
	path := filepath.Join(d.path, d.name(1, ".log"))
	info, err := os.Stat(path)
	d.do(err)
	d.write(d.name(1, ".log"), strings.Repeat("x", len(d.logs[1])))
	d.do(os.Chtimes(path, time.Time{}, info.ModTime()))
	dir := d.open(d.partition)
	for _, meanwhile := range []bool{false, true} {
		c, in := &checker{Options: Options{Deep: true, Rules: d.rules()}}, &directory{path: "orders-0"}
		ctx := &beforeErr{t.Context(), func() {}}
		if meanwhile {
			ctx.do = func() { d.do(os.Chtimes(path, time.Time{}, info.ModTime())) }
		}
		d.do(c.deepLocal(ctx, dir, in, d.starts[1]))
		if want := map[bool]int{true: 0, false: 1}[meanwhile]; len(in.findings) != want {
			t.Errorf("changed meanwhile %v: found %+v", meanwhile, in.findings)
		}
	}
}

// beforeErr is a context that runs a hook at each call of Err, which precedes each read.
type beforeErr struct {
	context.Context
	do func()
}

func (c *beforeErr) Err() error { c.do(); return c.Context.Err() }

// A mount compares a segment that is newer than its marker, so a check without --deep must too.
func TestCheckReadsModifiedSegment(t *testing.T) {
	for name, findings := range map[string]int{"touched": 0, "overwritten": 1} {
		t.Run(name, func(t *testing.T) {
			d := newDeepChecked(t)
			content := bytes.Clone(d.logs[1])
			content[len(content)/2] ^= byte(findings)
			d.write(d.name(1, ".log"), string(content))
			later := time.Now().Add(time.Minute)
			d.do(os.Chtimes(filepath.Join(d.path, d.name(1, ".log")), later, later))

			if _, found, err := d.run(func(*Options) {}); err != nil || len(found) != findings {
				t.Errorf("found %q, %v", found, err)
			}
		})
	}
}
