//go:build system

package checked

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/internal/volume"
)

// checked is a replica with two sealed segments.
type checked struct {
	*replicatest.Broker
	t     *testing.T
	store *sim.Store
}

func newChecked(t *testing.T, store *sim.Store, name string) *checked {
	t.Helper()
	c := &checked{replicatest.New(t, store, name, 2), t, store}
	c.Close()
	c.write("meta.properties", fmt.Sprintf("version=1\ncluster.id=%s\nnode.id=%d\ndirectory.id=%[2]d\n", replicatest.Group, name[0]))
	c.write("recovery-point-offset-checkpoint", "0\n1\nt 0 1000000\n")
	c.write("replication-offset-checkpoint", "0\n1\nt 0 1000000\n")
	c.Open()
	return c
}

func (c *checked) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *checked) write(name, content string) {
	c.t.Helper()
	c.WriteFile(name, []byte(content))
}

func (c *checked) first() (*volume.Partition, volume.Segment) {
	p, _ := c.Table.PartitionOf(replicatest.Partition)
	return p, p.Segments()[0]
}

// stem returns the key stem of the first segment's upload.
func (c *checked) stem() bucket.Stem {
	_, s := c.first()
	return bucket.Stem(c.Sweeper.View().Registry()[s.Record.Incarnation].Stem(s.Record))
}

func (c *checked) evict() {
	c.t.Helper()
	p, s := c.first()
	c.must(c.Transfers.Evict(c.t.Context(), p, s))
}

func (c *checked) collectGarbage() {
	c.t.Helper()
	due, _ := c.Deletions.Due(time.Now().Add(time.Hour), 100)
	_, err := c.Collector.Collect(c.t.Context(), due)
	c.must(err)
}

func (c *checked) keys(suffix string) []string {
	return slices.DeleteFunc(c.store.Keys(), func(key string) bool { return !strings.HasSuffix(key, suffix) })
}

func (c *checked) options(found *[]check.Finding) check.Options {
	return check.Options{
		Root: c.Root, Store: bucket.Plain(c.store), Rules: c.Table.Broker(), Deep: true,
		Report: func(f check.Finding) { *found = append(*found, f) }, Progress: func(check.Progress) {},
	}
}

func (c *checked) check() (found []check.Finding) {
	c.t.Helper()
	_, err := check.Run(c.t.Context(), c.options(&found))
	c.must(err)
	return found
}

// repair unmounts, repairs, and mounts again.
func (c *checked) repair(step func(string) error) (found []check.Finding, err error) {
	c.t.Helper()
	o := check.RepairOptions{Options: c.options(&found), Prefix: replicatest.Prefix, Repaired: func(string, string) {}, Step: step}
	c.Close()
	defer c.Open()
	_, err = check.Repair(c.t.Context(), o)
	return found, err
}

func (c *checked) repairsAll() {
	c.t.Helper()
	if found, err := c.repair(nil); len(found) > 0 || err != nil {
		c.t.Fatalf("left by the repair: %v, %v", found, err)
	}
}

func flipBit(b []byte) []byte { b[len(b)/2] ^= 1; return b }

var faults = map[string]func(c *checked){
	"flipped":         func(c *checked) { c.store.Corrupt(c.stem().Log(), flipBit) },
	"flipped sidecar": func(c *checked) { c.store.Corrupt(c.stem().Sidecar(), func(b []byte) []byte { b[5] ^= 1; return b }) },
	"truncated":       func(c *checked) { c.store.Corrupt(c.stem().Log(), func(b []byte) []byte { return b[:9] }) },
	"no sidecar":      func(c *checked) { c.must(c.store.Delete(c.t.Context(), c.stem().Sidecar())) },
	"missing": func(c *checked) {
		_, s := c.first()
		c.must(c.store.Delete(c.t.Context(), c.stem().Log(), c.stem().Sidecar(), c.stem().Ref(s.Record.RefID)))
	},
}

// After a repair, a replica that has the segment does not adopt the damaged upload again. One that
// has evicted it reports the damage until there is another copy, and then switches to that.
func TestRepairReplacesSharedUpload(t *testing.T) {
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			store := sim.New(sim.Options{})
			local, evicted := newChecked(t, store, "a"), newChecked(t, store, "b")
			local.Upload()
			evicted.Upload()
			evicted.evict()
			old := evicted.stem()
			fault(evicted)
			puts := store.Count("put")
			if len(local.check()) == 0 || len(evicted.check()) == 0 || store.Count("put") != puts {
				t.Fatal("a check has missed the damage, or has written to the store")
			}
			if found, err := evicted.repair(nil); len(found) == 0 || err != nil {
				t.Errorf("without another copy: %v, %v", found, err)
			}
			local.repairsAll()
			local.Upload()
			evicted.repairsAll()
			for _, c := range []*checked{local, evicted} {
				c.collectGarbage()
				if found := c.check(); len(found) > 0 || c.stem() == old || c.stem() != local.stem() {
					t.Errorf("the marker names %s; findings: %v", c.stem(), found)
				}
			}
			if len(local.keys(".log")) != 2 || len(local.keys(".ref")) != 4 || len(local.keys(".bad")) > 0 {
				t.Errorf("the store has %v", store.Keys())
			}
		})
	}
}

// withOtherCopy returns a replica whose evicted segment is archived, and the stem of another copy.
func withOtherCopy(t *testing.T) (*checked, bucket.Stem) {
	t.Helper()
	store := sim.New(sim.Options{})
	other, c := newChecked(t, store, "a"), newChecked(t, store, "b")
	other.Upload()
	c.Upload()
	c.evict()
	store.Archive(c.stem().Log(), true)
	store.Archive(c.stem().Sidecar(), true)
	_, s := other.first()
	c.must(other.Transfers.DiscardUpload(s.File))
	other.Upload()
	other.collectGarbage()
	return c, other.stem()
}

// A repair that ends at any step of a switch can be repeated, and leaks no reference.
func TestRepairEndsDuringSwitch(t *testing.T) {
	killed := errors.New("killed")
	for last, finished := 0, false; !finished; last++ {
		c, good := withOtherCopy(t)
		steps := 0
		_, err := c.repair(func(string) error {
			steps++
			if steps > last {
				return killed
			}
			return nil
		})
		if finished = err == nil; !finished && !errors.Is(err, killed) {
			t.Fatal(err)
		}
		c.collectGarbage()
		if _, s := c.first(); !slices.Contains(c.keys(".ref"), c.stem().Ref(s.Record.RefID)) || len(c.keys(".ref")) != 4 {
			t.Errorf("after %d steps the store has %v", last, c.store.Keys())
		}
		c.repairsAll()
		if c.stem() != good {
			t.Errorf("after %d steps the marker names %s", last, c.stem())
		}
	}
}

// A damaged sidecar object is a finding, and does not end the repair of a missing index.
func TestRepairOfIndexWithDamagedSidecar(t *testing.T) {
	c := newChecked(t, sim.New(sim.Options{}), "a")
	c.Upload()
	c.evict()
	faults["flipped sidecar"](c)
	c.must(os.Remove(filepath.Join(c.Dir, replicatest.Partition, "00000000000000000000"+bucket.IndexSuffix)))
	found, err := c.repair(nil)
	if err != nil || len(found) == 0 || found[0].Kind != check.MissingIndex || len(c.keys(".bad")) > 0 {
		t.Errorf("%v, %v; the store has %v", found, err, c.store.Keys())
	}
}
