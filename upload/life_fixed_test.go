//go:build ci

package upload

import (
	"context"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// TestLifeRestores runs fixed scenarios that TestLife rarely draws, and restores the volume after
// each. Partition a-0 begins with the sealed segments 0-5, 6-11 and 12-17, of two batches each.
func TestLifeRestores(t *testing.T) {
	for name, c := range map[string]struct {
		scenario func(m *life)
		// how many offsets of the current segments come from former ones, and how many are missing
		former, missing int
	}{
		// The log seems to begin with the former 6-11 and 12-17, which 15-20 does not continue.
		"rolled elsewhere":                     {(*life).rollElsewhere, 9, 3},
		"rolled elsewhere, with a manifest":    {func(m *life) { m.rollElsewhere(); m.writeManifests() }, 0, 0},
		"rolled earlier":                       {(*life).rollEarlier, 3, 0},
		"replaced by a copy while open":        {(*life).replaceWhileOpen, 0, 0},
		"corrupt base offset":                  {(*life).corruptBaseOffset, 0, 0},
		"corrupt base offset, with a manifest": {func(m *life) { m.corruptBaseOffset(); m.writeManifests() }, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			rapid.MakeFuzz(func(t *rapid.T) { // runs once, and draws nothing
				rapid.SyncTest(t, func(t *rapid.T) {
					m := newLife(t, map[string]int{})
					defer m.end()
					m.uploadAll()
					c.scenario(m)
					m.quiesce()
					if !m.loseDisk() {
						t.Fatal("nothing was uploaded")
					}
					former, missing := m.seen["offset from a former segment"], m.seen["offset in a reported gap"]
					if former != c.former || missing != c.missing {
						t.Errorf("%d offsets come from former segments and %d are missing, want %d and %d", former, missing, c.former, c.missing)
					}
				})
			})(t, nil)
		})
	}
}

// rollElsewhere truncates a-0 to offset 3, writes 0-8, 9-14, 15-20 and 21-26, and deletes the first
// of them before it is uploaded.
func (m *life) rollElsewhere() {
	m.truncateTo("a-0", 0, m.tree["a-0"].segment(0).batches[0].at)
	for range 4 {
		m.appendTo("a-0", 2)
		m.rollAt("a-0")
	}
	m.discard("a-0", 0)
}

// rollEarlier truncates a-0 to offset 3, and writes 0-2, 3-5 and 6-8. The former 6-11 reaches further.
func (m *life) rollEarlier() {
	m.truncateTo("a-0", 0, m.tree["a-0"].segment(0).batches[0].at)
	for range 2 {
		m.rollAt("a-0")
		m.appendTo("a-0", 1)
	}
	m.rollAt("a-0")
}

// replaceWhileOpen replaces a-0 with a copy, and removes the original while its evicted segments are
// open. The original has the newest upload.
func (m *life) replaceWhileOpen() {
	m.appendTo("a-0", 1)
	next, removed := m.copyOf("a-0"), m.once("a-0", "-delete")
	m.rollAt(next)
	m.uploadAll()
	time.Sleep(time.Minute)
	m.appendTo("a-0", 1)
	m.rollAt("a-0")
	m.tierOut(m.t)
	m.renameDir("a-0", removed)
	m.renameDir(next, "a-0")
	for _, name := range sortedNames(m.tree[removed]) {
		m.unlink(removed, name)
	}
	m.rmdir(removed)
}

// corruptBaseOffset sets a high bit in the base offset of the last batch of a-0's first segment. No
// checksum covers that field, so the segment seems to have the offsets of all later segments. It first
// loses its object, which would otherwise stay.
func (m *life) corruptBaseOffset() {
	h := m.handle("a-0", lifeName(0, ".log"))
	m.must("discard", m.v.Transfers.DiscardUpload(h.file))
	m.must("write", m.write(h, h.inode.batches[0].at+4, []byte{1}))
}

// writeManifests uploads all sealed segments, and stores the manifests.
func (m *life) writeManifests() {
	m.uploadAll()
	if !m.b.Manifests(time.Minute).Sync(context.Background()) {
		m.fail("the manifests were not written")
	}
}
