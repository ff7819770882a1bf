//go:build ci

package crash

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

// create makes the directory of a partition with a topic id and no segments.
func (p *partition) create() {
	p.v.must(p.v.mkdir(p.dir))
	p.v.must(p.v.put(p.dir+"/partition.metadata", []byte("version: 0\ntopic_id: "+p.topic)))
}

// addSegment adds a segment, and returns the offset that follows it.
func (p *partition) addSegment(start uint64, batches int) uint64 {
	i := len(p.baseOffsets)
	p.baseOffsets = append(p.baseOffsets, start)
	log, index, next, _ := content(start, batches)
	p.v.must(errors.Join(p.v.put(p.log(i), log), p.v.put(p.index(i), index)))
	return next
}

// storedRecords returns the number of records that `tierfs cat` reads from the store.
func (p *partition) storedRecords() (uint64, error) {
	r, err := p.v.daemon.Run(p.v.ctx, "cat", "--config", p.v.daemon.Config(), p.topic)
	if err == nil && r.Code != 0 {
		err = errors.New(r.Stderr)
	}
	return uint64(strings.Count(r.Stdout, "\n")), err
}

func (p *partition) wantStored(records uint64) {
	p.v.t.Helper()
	if got, err := p.storedRecords(); err != nil || got != records {
		p.v.t.Fatalf("the store has %d records, want %d: %v", got, records, err)
	}
}

func (p *partition) awaitStored(records uint64) {
	p.v.t.Helper()
	p.v.must(p.v.eventually("the records in the store", func() (bool, error) {
		got, err := p.storedRecords() // it fails until the store knows the topic
		return err == nil && got == records, nil
	}))
}

// TestKilledOutOfOrderUploads kills the daemon at each step of an upload that overtakes a hanging one.
// The store's log then ends before the hanging upload, and the next mount completes it.
func TestKilledOutOfOrderUploads(t *testing.T) {
	t.Parallel()
	store, proxy := fixture.FaultyStore(t)
	store.Env = append(store.Env, "TIERFS_HOUSEKEEPING_MANIFEST_UPLOAD_INTERVAL=1s")
	v := newVolumeWithStore(t, store, "", crash, through)
	v.format("c", 1)
	v.must(v.restart())
	for _, at := range around([]string{"upload:intent", "upload:record", "upload:intent-gone"}) {
		p := v.newPartition("window")
		p.create()
		hole := p.addSegment(0, 2)
		proxy.HangIf(func(r *http.Request) bool {
			isHole := strings.Contains(r.URL.Path, segment.FormatBaseOffset(hole)) && strings.HasSuffix(r.URL.Path, ".log")
			return r.Method == http.MethodPut && isHole
		})
		next := hole
		for range 3 {
			next = p.addSegment(next, 2)
		}
		v.must(v.flushedTo(p.dir, next))
		v.must(v.eventually("the uploads around the hanging one", func() (bool, error) {
			return v.isUploaded(p.log(0)) && v.isUploaded(p.log(2)), nil
		}))
		p.awaitStored(hole)
		p.baseOffsets = append(p.baseOffsets, next)
		together{victim: v}.kill(at, func() error { return v.put(p.log(4), nil) })
		v.compareUnder("after a kill at "+at.name(), p.dir)
		v.check("after a kill at " + at.name())
		v.must(v.daemon.Kill())
		p.wantStored(hole)

		proxy.HangIf(nil)
		v.must(v.restart())
		if _, rolled := v.ledger.of(p.log(4)); !rolled { // the kill was in the previous upload's last step
			v.must(v.put(p.log(4), nil))
		}
		v.must(evictAll(v, p))
		v.compareUnder("after the eviction", p.dir)
		p.wantStored(next)
	}
	v.check("after the kills")
}

// TestKilledOutOfOrderPacks kills the daemon while the first pack of a round hangs and later ones are
// stored. The store's log has no hole, and the next mount completes it.
func TestKilledOutOfOrderPacks(t *testing.T) {
	t.Parallel()
	store, proxy := fixture.FaultyStore(t)
	store.Env = append(store.Env, "TIERFS_BACKUP_ENABLED=true", "TIERFS_BACKUP_INTERVAL=2s") // a pack has 1 MiB
	v := newVolumeWithStore(t, store, "", crash, through)
	v.format("c", 1)
	v.must(v.restart())
	p := v.newPartition("packs")
	p.create()
	end := p.addSegment(0, 1000)
	v.must(v.flushedTo(p.dir, recordsPerBatch))
	p.awaitStored(recordsPerBatch)

	hanging := ""
	proxy.HangIf(func(r *http.Request) bool {
		isFullPack := strings.Contains(r.URL.Path, "/pack-") && r.ContentLength >= 1<<20
		if hanging == "" && isFullPack {
			hanging = r.URL.Path
		}
		return r.URL.Path == hanging
	})
	v.must(v.flushedTo(p.dir, end))
	v.must(v.eventually("the packs after the hanging one", func() (bool, error) {
		packs, err := v.store.Objects("/.tierfs/pack-", "")
		return len(packs) >= 5, err
	}))
	v.must(v.daemon.Kill())
	if got, err := p.storedRecords(); err != nil || got < recordsPerBatch || got >= end {
		t.Fatalf("the store has %d of %d records: %v", got, end, err)
	}

	proxy.HangIf(nil)
	v.must(v.restart())
	p.awaitStored(end)
	v.compareUnder("after the kill", p.dir)
	v.check("after the kill")
}
