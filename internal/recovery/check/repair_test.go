package check

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/marker"
)

// newRepaired is like newDeepChecked, and also stores the objects' metadata and the volume's owner
// object.
func newRepaired(t *testing.T) *deepChecked {
	t.Helper()
	d := newDeepChecked(t)
	for i, rec := range d.markers {
		d.upload(rec, d.logs[i])
	}
	d.putBytes("p/v/owner", []byte(`{"volume":"0123456789abcdef0123456789abcdef"}`))
	d.write("orders-0/.tierfs-partition", fmt.Sprintf(`{"incarnation":%q}`, d.inc))
	d.do(os.Chmod(filepath.Join(d.path, d.name(0, ".remote")), 0o640))
	return d
}

// upload puts a segment with the metadata that tierfs gives it.
func (d *deepChecked) upload(rec marker.Marker, log []byte) {
	d.t.Helper()
	d.do(storetest.ErrOf(d.store.Put(d.t.Context(), d.key(rec)+".log", objstore.BytesBody(log), objstore.PutOptions{Metadata: map[string]string{
		"formatversion": "1", "startoffset": fmt.Sprint(rec.Start), "endoffset": fmt.Sprint(rec.End), "starttimestamp": "0", "maxtimestamp": "0",
		"size": fmt.Sprint(rec.Size), "indexsize": fmt.Sprint(rec.IndexSize), "incarnation": rec.Incarnation.String(), "uploadid": rec.UploadID.String(),
		"loghash": fmt.Sprintf("%x", rec.LogHash),
	}})))
}

func (d *deepChecked) repair(step func(string) error) (result Result, found, repaired []string, err error) {
	d.t.Helper()
	o := RepairOptions{Prefix: "p", SharedDir: d.sharing, Step: step, Repaired: func(path, done string) { repaired = append(repaired, path+": "+done) }}
	o.Root, o.Store, o.Rules, o.Deep = d.open(d.path), bucket.Plain(d.store), d.rules(), true
	o.Location = d.location
	o.Progress, o.Report = func(Progress) {}, func(f Finding) { found = append(found, f.Path+": "+f.Problem) }
	result, err = Repair(d.t.Context(), o)
	return result, found, repaired, err
}

// broken is a fault in a backing directory, with the expected state after its repair.
type broken struct {
	damage  func(d *deepChecked)
	present func(d *deepChecked) []string // files
	absent  func(d *deepChecked) []string
}

func files(i int, suffixes ...string) func(d *deepChecked) []string {
	return func(d *deepChecked) (names []string) {
		for _, s := range suffixes {
			names = append(names, d.name(i, s))
		}
		return names
	}
}

func repairs() map[string]broken {
	remove := func(i int, suffix string) func(d *deepChecked) {
		return func(d *deepChecked) { d.do(os.Remove(filepath.Join(d.path, d.name(i, suffix)))) }
	}
	registry := func(d *deepChecked) []string { return []string{".tierfs/partitions/" + d.inc.String()} }
	tombstone := func(d *deepChecked) []string {
		return []string{".tierfs/tombstones/" + backing.UploadFile(d.markers[1])}
	}
	return map[string]broken{
		"nothing":                   {func(*deepChecked) {}, files(0, ".remote"), nil},
		"a damaged registry":        {func(d *deepChecked) { d.write(registry(d)[0], "{") }, registry, nil},
		"a missing registry entry":  {func(d *deepChecked) { d.do(os.Remove(filepath.Join(d.path, registry(d)[0]))) }, registry, nil},
		"a damaged marker":          {func(d *deepChecked) { d.write(d.name(0, ".remote"), strings.Repeat("x", marker.Size)) }, files(0, ".remote"), nil},
		"a damaged uploaded marker": {func(d *deepChecked) { d.write(d.name(1, ".uploaded"), "") }, files(1, ".log"), files(1, ".uploaded")},
		"a damaged partition file":  {func(d *deepChecked) { d.write("orders-0/.tierfs-partition", "{") }, files(0, ".remote"), nil},
		"a lost local segment":      {remove(1, ".log"), files(1, ".remote"), files(1, ".uploaded")},
		"a lost index":              {remove(0, ".index"), files(0, ".index"), nil},
		"an index that does not fit": {func(d *deepChecked) {
			d.write(d.name(0, ".index"), string(d.indexes[0][:8])+"\x00\x00\x00\x01\x00\x00\x00\x01")
		}, files(0, ".index"), nil},
		"a partition file with a damaged incarnation": {func(d *deepChecked) {
			d.write("orders-0/.tierfs-partition", `{"incarnation":"0123456789abcdeg"}`)
		}, files(0, ".remote"), nil},
		"a lost object":       {func(d *deepChecked) { d.delete(d.key(d.markers[1]) + ".log") }, tombstone, files(1, ".uploaded")},
		"an object cut short": {func(d *deepChecked) { d.putBytes(d.key(d.markers[1])+".log", d.logs[1][:9]) }, tombstone, files(1, ".uploaded")},
		"a segment that has grown": {func(d *deepChecked) { // a broker has truncated the log, and rolled it later
			remove(2, ".log")(d)
			remove(2, ".index")(d)
			d.write(d.name(1, ".log"), string(d.logs[1])+string(d.logs[2]))
		}, tombstone, files(1, ".uploaded")},
		"a marker of what is deleted": {
			func(d *deepChecked) {
				for _, suffix := range []string{".remote", ".index"} {
					remove(0, suffix)(d)
				}
				d.writeMarker(segment.FormatBaseOffset(d.markers[0].Start)+".uploaded", d.markers[0])
			},
			func(d *deepChecked) []string {
				return []string{".tierfs/tombstones/" + backing.UploadFile(d.markers[0])}
			}, files(0, ".uploaded"),
		},
		"a temporary file": {
			func(d *deepChecked) { d.write("orders-0/.tierfs-tmp-0123456789abcdef", "") }, files(0, ".remote"),
			func(*deepChecked) []string { return []string{"orders-0/.tierfs-tmp-0123456789abcdef"} },
		},
	}
}

func (d *deepChecked) wantFiles(b broken) {
	d.t.Helper()
	exists := func(name string) bool {
		_, err := os.Lstat(filepath.Join(d.path, name))
		return err == nil
	}
	for _, name := range b.present(d) {
		if !exists(name) {
			d.t.Errorf("%s is not there", name)
		}
	}
	if b.absent != nil {
		for _, name := range b.absent(d) {
			if exists(name) {
				d.t.Errorf("%s is there", name)
			}
		}
	}
}

var errKilled = errors.New("killed")

// Each repairable fault is repaired and reported, and a later check has no findings. A repair that
// is killed before or after any step is completed by the next repair.
func TestRepair(t *testing.T) {
	for name, b := range repairs() {
		t.Run(name, func(t *testing.T) {
			var steps []string
			d := newRepaired(t)
			b.damage(d)
			result, found, repaired, err := d.repair(func(name string) error { steps = append(steps, name); return nil })
			if err != nil || result.Findings > 0 {
				t.Fatalf("found %q, repaired %q, %v", found, repaired, err)
			}
			if (len(repaired) == 0) != (name == "nothing") || (len(steps) == 0) != (name == "nothing") {
				t.Errorf("repaired %q by %q", repaired, steps)
			}
			d.wantFiles(b)
			for kill := range steps {
				d := newRepaired(t)
				b.damage(d)
				n := 0
				_, _, _, err := d.repair(func(string) error {
					n++
					if n == kill+1 {
						return errKilled
					}
					return nil
				})
				if !errors.Is(err, errKilled) {
					t.Fatalf("killed at %s: %v", steps[kill], err)
				}
				if result, found, _, err := d.repair(nil); err != nil || result.Findings > 0 {
					t.Errorf("after a kill at %s: found %q, %v", steps[kill], found, err)
				}
				d.wantFiles(b)
			}
		})
	}
}

// A file that may be the only copy is reported and left unchanged.
func TestRepairLeavesAlone(t *testing.T) {
	for name, damage := range map[string]func(d *deepChecked){
		"another bucket": func(d *deepChecked) {
			for _, key := range d.store.Keys() {
				d.delete(key)
			}
		},
		"a lost object of a remote segment": func(d *deepChecked) { d.delete(d.key(d.markers[0]) + ".log") },
		"a remote segment that has bytes":   func(d *deepChecked) { d.write(d.name(0, ".remote"), string(d.logs[0])) },
		"a damaged marker with two uploads": func(d *deepChecked) {
			d.write(d.name(0, ".remote"), strings.Repeat("x", marker.Size))
			again := d.markers[0]
			again.UploadID = marker.NewUploadID()
			d.upload(again, d.logs[0])
		},
		"a lost index whose transaction index is archived": func(d *deepChecked) {
			d.do(os.Remove(filepath.Join(d.path, d.name(0, ".index"))))
			key := d.key(d.markers[0]) + ".txnindex"
			d.putBytes(key, make([]byte, 34))
			d.store.Archive(key, true)
		},
		"a local segment cut short": func(d *deepChecked) { d.write(d.name(1, ".log"), string(d.logs[1][:100])) },
		"a local segment that has grown into its successor": func(d *deepChecked) {
			d.write(d.name(1, ".log"), string(d.logs[1])+string(d.logs[2]))
		},
		"a lost segment without its object": func(d *deepChecked) {
			d.do(os.Remove(filepath.Join(d.path, d.name(1, ".log"))))
			d.delete(d.key(d.markers[1]) + ".log")
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newRepaired(t)
			damage(d)
			before := d.listFiles()
			result, _, repaired, err := d.repair(nil)
			if err != nil || result.Findings == 0 || len(repaired) > 0 || !slices.Equal(before, d.listFiles()) {
				t.Errorf("%d findings, repaired %q, %v", result.Findings, repaired, err)
			}
		})
	}
}

// listFiles lists the files of the partition with their modes and sizes.
func (d *deepChecked) listFiles() (list []string) {
	d.t.Helper()
	entries, err := os.ReadDir(d.partition)
	d.do(err)
	for _, e := range entries {
		info, err := e.Info()
		d.do(err)
		list = append(list, fmt.Sprint(e.Name(), info.Mode(), info.Size(), info.ModTime()))
	}
	return list
}

// A rebuilt marker has its former content, inode, mode and times.
func TestRepairedMarkersKeepAttributes(t *testing.T) {
	d := newRepaired(t)
	path := filepath.Join(d.path, d.name(0, ".remote"))
	was, err := os.ReadFile(path)
	d.do(err)
	d.write(d.name(0, ".remote"), "x")
	before, err := os.Stat(path)
	d.do(err)
	if _, _, _, err := d.repair(nil); err != nil {
		t.Fatal(err)
	}
	now, err := os.ReadFile(path)
	d.do(err)
	after, err := os.Stat(path)
	d.do(err)
	if string(now) != string(was) || !os.SameFile(before, after) || after.Mode() != 0o640 || !after.ModTime().Equal(before.ModTime()) {
		t.Errorf("got %v and %x, want %v and %x", after, now, before, was)
	}
}

// Only one process at a time may use a backing directory.
func TestRepairNeedsTheLock(t *testing.T) {
	d := newRepaired(t)
	root := d.open(d.path)
	lock, err := backing.Lock(root)
	d.do(err)
	if _, err := backing.Lock(root); !errors.Is(err, backing.ErrServed) {
		t.Errorf("got %v", err)
	}
	d.do(unix.Close(lock))
	lock, err = backing.Lock(root)
	d.do(err)
	d.do(unix.Close(lock))
}
