package check

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/marker"
)

// checked is a backing directory with one remote and one uploaded segment, and its store.
type checked struct {
	t         *testing.T
	path      string
	partition string
	store     *sim.Store
	inc       marker.Incarnation
	remote    marker.Marker
}

func newChecked(t *testing.T) *checked {
	t.Helper()
	c := &checked{t: t, path: t.TempDir(), store: sim.New(sim.Options{}), inc: marker.NewIncarnation()}
	c.partition = filepath.Join(c.path, "orders-0")
	for _, dir := range []string{c.partition, filepath.Join(c.path, ".tierfs", "partitions")} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	c.write(".tierfs/partitions/"+c.inc.String(), fmt.Sprintf(`{"prefix":%q}`, c.prefix()))
	c.write(".tierfs/volume", `{"id":"0123456789abcdef0123456789abcdef","name":"v"}`)
	c.remote = c.segment(0, ".remote")
	c.segment(10, ".uploaded")
	c.write("orders-0/00000000000000000010.log", strings.Repeat("x", 100))
	c.write("orders-0/00000000000000000020.log", "active")
	c.write(".tierfs/partitions/"+durable.TempPrefix+"1", `{"pre`) // being written, or left by a crash
	for _, start := range []string{"00", "10", "20"} {
		c.write("orders-0/000000000000000000"+start+".index", "")
	}
	return c
}

func (c *checked) prefix() string { return "p/v/orders-0/" + c.inc.String() }

func (c *checked) write(name, content string) {
	c.t.Helper()
	if err := os.WriteFile(filepath.Join(c.path, name), []byte(content), 0o600); err != nil {
		c.t.Fatal(err)
	}
}

// segment writes the marker of a segment of 100 bytes, and its objects.
func (c *checked) segment(start uint64, suffix string) marker.Marker {
	c.t.Helper()
	rec := marker.Marker{Start: start, End: start + 9, Size: 100, IndexSize: 8, Incarnation: c.inc, UploadID: marker.NewUploadID()}
	c.writeMarker(fmt.Sprintf("%020d%s", start, suffix), rec)
	c.put(c.key(rec)+".log", 100)
	c.put(c.key(rec)+".index", 8)
	return rec
}

func (c *checked) do(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *checked) mkdir(name string) {
	c.t.Helper()
	c.do(os.Mkdir(filepath.Join(c.path, name), 0o700))
}

func (c *checked) writeMarker(name string, rec marker.Marker) {
	c.t.Helper()
	fd, err := unix.Open(c.partition, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		c.t.Fatal(err)
	}
	defer unix.Close(fd)
	if err := marker.Write(fd, name, rec); err != nil {
		c.t.Fatal(err)
	}
}

func (c *checked) key(rec marker.Marker) string {
	return fmt.Sprintf("%s/%020d-%s", c.prefix(), rec.Start, rec.UploadID)
}

func (c *checked) put(key string, size int) {
	c.t.Helper()
	if _, err := c.store.Put(c.t.Context(), key, objstore.BytesBody(make([]byte, size)), objstore.PutOptions{}); err != nil {
		c.t.Fatal(err)
	}
}

func (c *checked) delete(key string) {
	c.t.Helper()
	if err := c.store.Delete(c.t.Context(), key); err != nil {
		c.t.Fatal(err)
	}
}

func (c *checked) check() (Result, []string, error) {
	c.t.Helper()
	return c.run(func(*Options) {})
}

func (c *checked) run(change func(*Options)) (Result, []string, error) {
	c.t.Helper()
	root, err := unix.Open(c.path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		c.t.Fatal(err)
	}
	defer unix.Close(root)
	var found []string
	broker, err := backing.BrokerOf(root, "", 0)
	if err != nil {
		c.t.Fatal(err)
	}
	o := Options{
		Root: root, Store: bucket.Plain(c.store), Rules: broker, Progress: func(Progress) {},
		Report: func(f Finding) {
			if f.Remedy == "" {
				c.t.Errorf("%s: no remedy", f.Path)
			}
			found = append(found, f.Path+": "+f.Problem)
		},
	}
	change(&o)
	result, err := Run(c.t.Context(), o)
	if int(result.Findings) != len(found) {
		c.t.Errorf("%d findings are counted, %d reported", result.Findings, len(found))
	}
	return result, found, err
}

// A healthy volume has no findings, even with unfinished evictions, and its markers and objects are
// counted.
func TestCheckFindsNothing(t *testing.T) {
	c := newChecked(t)
	// States between two steps of an eviction are not findings.
	c.writeMarker("00000000000000000010.uploaded", c.segment(10, ".uploaded"))
	c.write("orders-0/00000000000000000030.remote", "not yet a record")
	c.segment(30, ".uploaded")
	c.write("orders-0/00000000000000000030.index", "")
	result, found, err := c.check()
	if err != nil || len(found) > 0 {
		t.Errorf("found %q, %v", found, err)
	}
	if result.Partitions != 1 || result.Markers != 4 || result.Objects != 6 {
		t.Errorf("got %+v", result)
	}
}

// damage is a fault in a backing directory or its store, with the expected findings.
type damage struct {
	damage func(c *checked)
	want   string
}

func damages() map[string]damage {
	const remote = "orders-0/00000000000000000000.remote"
	return map[string]damage{
		"a damaged marker": {
			func(c *checked) { c.write(remote, strings.Repeat("x", marker.Size)) },
			remote + ": is not a valid marker: ",
		},
		"a damaged marker of an uploaded segment": {
			func(c *checked) { c.write("orders-0/00000000000000000010.uploaded", "") },
			"orders-0/00000000000000000010.uploaded: is not a valid marker: ",
		},
		"a marker of another segment": {
			func(c *checked) { c.writeMarker("00000000000000000000.remote", c.segment(5, ".tmp.uploaded")) },
			remote + ": is the marker of segment 5",
		},
		"an unknown incarnation": {
			func(c *checked) {
				rec := c.remote
				rec.Incarnation = marker.NewIncarnation()
				c.writeMarker("00000000000000000000.remote", rec)
			},
			remote + ": refers to incarnation ",
		},
		"a damaged registry": {
			func(c *checked) { c.write(".tierfs/partitions/"+c.inc.String(), "{") },
			".tierfs/partitions/",
		},
		"a hole": {
			func(c *checked) { c.write("orders-0/00000000000000000007.index", "") },
			"orders-0/00000000000000000007.index: is an index file whose segment is missing",
		},
		"a local file of another size": {
			func(c *checked) { c.write("orders-0/00000000000000000010.log", "short") },
			"orders-0/00000000000000000010.uploaded: records that 00000000000000000010.log has 100 bytes, but the file has 5",
		},
		"a missing object": {
			func(c *checked) { c.delete(c.key(c.remote) + ".log") },
			remote + ": its object p/v/orders-0/",
		},
		"a missing index": {
			func(c *checked) { c.delete(c.key(c.remote) + ".index") },
			remote + ": its object p/v/orders-0/",
		},
		"an object of another size": {
			func(c *checked) { c.put(c.key(c.remote)+".log", 99) },
			".log has 99 bytes; it should have 100",
		},
	}
}

// misplaced has the faults that concern file names and .tierfs.
func misplaced() map[string]damage {
	return map[string]damage{
		"a directory for a marker": {
			func(c *checked) { c.mkdir("orders-0/00000000000000000030.remote") },
			"orders-0/00000000000000000030.remote: is a directory where a regular file is expected",
		},
		"a partition's file that cannot be read": {
			func(c *checked) { c.write("orders-0/.tierfs-partition", "{") },
			"orders-0/.tierfs-partition: cannot be read: ",
		},
		"a segment that is there twice": {
			func(c *checked) { c.write("orders-0/00000000000000000000.log", "x") },
			"orders-0/00000000000000000000.remote: marks the segment as evicted, but 00000000000000000000.log also exists",
		},
		"a marker that was set aside": {
			func(c *checked) { c.write("orders-0/.tierfs-twin-00000000000000000000.remote", "x") },
			"orders-0/.tierfs-twin-00000000000000000000.remote: was set aside",
		},
		"no identity": {
			func(c *checked) { c.do(os.Remove(filepath.Join(c.path, ".tierfs/volume"))) },
			".tierfs/volume: is missing",
		},
		"an epoch that cannot be read": {func(c *checked) { c.write(".tierfs/epoch", "") }, ".tierfs/epoch: cannot be read: "},
		"a flipped bit in the volume's id": {
			func(c *checked) { c.write(".tierfs/volume", `{"id":"0123456789abcdef0123456789abcde&","name":"v"}`) },
			".tierfs/volume: cannot be read: the id or the name is malformed",
		},
		"an epoch that is no number": {func(c *checked) { c.write(".tierfs/epoch", `{"epoch":1.1}`) }, ".tierfs/epoch: cannot be read: "},
		"a mode that is no number":   {func(c *checked) { c.write(".tierfs/root", `{"mode":-93}`) }, ".tierfs/root: cannot be read: "},
		"a stranger among the tombstones": {
			func(c *checked) { c.mkdir(".tierfs/tombstones"); c.write(".tierfs/tombstones/x", "") },
			".tierfs/tombstones/x: was not written by tierfs",
		},
		"a damaged intent": {
			func(c *checked) {
				c.mkdir(".tierfs/intents")
				c.write(".tierfs/intents/"+c.inc.String()+"-00000000000000000040-0123456789abcdef", "")
			},
			"0123456789abcdef: is not a valid upload intent: ",
		},
		"a registry entry without a prefix": {func(c *checked) { c.write(".tierfs/partitions/"+c.inc.String(), "{}") }, "cannot be read: unexpected prefix"},
	}
}

// Each kind of damaged or misplaced file or object gives a finding that says what is
// wrong.
func TestCheckFinds(t *testing.T) {
	all := damages()
	maps.Copy(all, misplaced())
	for name, tc := range all {
		t.Run(name, func(t *testing.T) {
			c := newChecked(t)
			tc.damage(c)
			_, found, err := c.check()
			if err != nil || len(found) == 0 || !strings.Contains(found[0], tc.want) {
				t.Errorf("found %q, %v; want %q", found, err, tc.want)
			}
		})
	}
}

// The check of a directory without .tierfs fails and says that it was never mounted.
func TestCheckWithoutState(t *testing.T) {
	c := newChecked(t)
	if err := os.RemoveAll(filepath.Join(c.path, ".tierfs")); err != nil {
		t.Fatal(err)
	}
	if _, _, err := c.check(); err == nil || !strings.Contains(err.Error(), "has never mounted it") {
		t.Errorf("got %v", err)
	}
}

// Neither a check nor a repair mistakes a state that the mount refuses for damage.
func TestRefusedStates(t *testing.T) {
	for _, tc := range []struct {
		file, content string
		want          error
	}{
		{".tierfs/volume", `{"id":"the restore is not finished"}`, backing.ErrUnfinished},
		{".tierfs/format", `{"version":1000}`, backing.ErrNewerFormat},
	} {
		c := newChecked(t)
		c.write(tc.file, tc.content)
		_, found, err := c.run(func(o *Options) {
			if _, err := Repair(t.Context(), RepairOptions{Options: *o, Prefix: "p", Repaired: func(string, string) {}}); !errors.Is(err, tc.want) {
				t.Errorf("%s: the repair returns %v", tc.file, err)
			}
		})
		if !errors.Is(err, tc.want) || len(found) > 0 {
			t.Errorf("%s: found %q, %v", tc.file, found, err)
		}
	}
}

// The check of a healthy volume takes one listing and no HEAD.
func TestCheckCostsListings(t *testing.T) {
	c := newChecked(t)
	if _, _, err := c.check(); err != nil || c.store.Count("list") != 1 || c.store.Count("head") != 0 {
		t.Errorf("%d listings, %d HEADs, %v", c.store.Count("list"), c.store.Count("head"), err)
	}
}

// A store failure ends the check with that error, and no object is reported as missing.
func TestCheckWhileTheStoreFails(t *testing.T) {
	for _, failing := range []string{"list", "head"} {
		t.Run(failing, func(t *testing.T) {
			c := newChecked(t)
			c.delete(c.key(c.remote) + ".log")
			c.store.SetHook(func(_ context.Context, op, _ string) error {
				if op == failing {
					return objstore.ErrTransient
				}
				return nil
			})
			if _, found, err := c.check(); !errors.Is(err, objstore.ErrTransient) || len(found) > 0 {
				t.Errorf("found %q, %v", found, err)
			}
		})
	}
}

// A segment is deleted after its marker was read.
func TestCheckDuringDeletion(t *testing.T) {
	c := newChecked(t)
	c.delete(c.key(c.remote) + ".log")
	c.store.SetHook(func(_ context.Context, op, _ string) error {
		if op == "head" {
			return os.Remove(filepath.Join(c.partition, "00000000000000000000.remote"))
		}
		return nil
	})
	if _, found, err := c.check(); err != nil || len(found) > 0 {
		t.Errorf("found %q, %v", found, err)
	}
}

// A partition gets its first upload after the check has read the registry.
func TestCheckDuringFirstUpload(t *testing.T) {
	c := newChecked(t)
	entry := filepath.Join(c.path, ".tierfs", "partitions", c.inc.String())
	later := filepath.Join(c.path, "entry")
	c.do(os.Rename(entry, later))
	_, found, err := c.run(func(o *Options) {
		o.ListStable = func(_ int, list func() error) error {
			if err := os.Rename(later, entry); err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
			return list()
		}
	})
	if err != nil || len(found) > 0 {
		t.Errorf("found %q, %v", found, err)
	}
}

// The files that Kafka leaves between two steps of a deletion are not a hole.
func TestCheckAcceptsPartialDeletion(t *testing.T) {
	c := newChecked(t)
	c.write("meta.properties", "")
	c.write("orders-0/00000000000000000007.index", "")
	c.write("orders-0/00000000000000000007.log.deleted", "")
	c.write("orders-0/00000000000000000008.index.deleted", "")
	c.write("orders-0/00000000000000000009.snapshot", "")
	if err := os.Mkdir(filepath.Join(c.path, "orders-1.ab12-delete"), 0o700); err != nil {
		t.Fatal(err)
	}
	c.write("orders-1.ab12-delete/00000000000000000000.index", "")
	if _, found, err := c.check(); err != nil || len(found) > 0 {
		t.Errorf("found %q, %v", found, err)
	}
}

// A shared object and this volume's reference to it are looked up under the group's prefix.
func TestCheckShared(t *testing.T) {
	c := newChecked(t)
	reg := bucket.Registration{Prefix: c.prefix(), Shared: bucket.SharedKey("p", "c", "orders-0")}
	c.write(".tierfs/partitions/"+c.inc.String(), fmt.Sprintf(`{"prefix":%q,"shared":%q}`, reg.Prefix, reg.Shared))
	rec := c.remote
	rec.Flags, rec.RefID = marker.FlagSidecar|marker.FlagShared, marker.NewRefID()
	c.writeMarker("00000000000000000000.remote", rec)
	ref := bucket.Stem(reg.Stem(rec)).Ref(rec.RefID)
	c.put(reg.Key(rec, ".log"), 100)
	c.put(reg.Key(rec, ".side"), 100)
	c.put(ref, 2)
	if result, found, err := c.check(); err != nil || len(found) > 0 || result.Objects != 5 {
		t.Errorf("%+v, found %q, %v", result, found, err)
	}
	c.delete(ref)
	if _, found, err := c.check(); err != nil || len(found) != 1 || !strings.Contains(found[0], ref) {
		t.Errorf("without its ref: %q, %v", found, err)
	}
}
