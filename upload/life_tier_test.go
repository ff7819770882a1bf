package upload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/sweep"
	"github.com/tierfs/tierfs/upload/evict"
)

// This file runs the background operations sequentially. That is sufficient because the loops
// decide only when an operation runs.

// lifeUpload is an upload that is interleaved with broker operations.
type lifeUpload struct {
	verification *volume.Verified
	up           *volume.Upload
	sent         int
}

func (u *lifeUpload) close() {
	if u.verification != nil {
		u.verification.Close()
	}
	if u.up != nil {
		u.up.Close()
	}
}

// background runs an operation that must not change anything that the broker sees.
func (m *life) background(what string, run func() error) {
	m.tolerate(what, m.try(what, run))
}

// tolerate fails the run for an unexpected error.
func (m *life) tolerate(what string, err error) {
	refused, notWhole := (*volume.Refused)(nil), (*volume.VerificationError)(nil)
	switch {
	case err == nil, errors.As(err, &refused), errors.As(err, &notWhole):
	case errors.Is(err, unix.ESTALE), errors.Is(err, unix.ENOENT): // the broker has deleted it
	case m.storeFault != storeHealthy && (objstore.Retryable(err) || errors.Is(err, objstore.ErrAuth) || errors.Is(err, coldread.ErrUnavailable)):
	default:
		m.must(what, err)
	}
}

func (m *life) claim() {
	m.background("claim", func() error { return m.v.Owner.Check(context.Background()) })
}

// knownPartition draws one of the partitions in the segment table.
func (m *life) knownPartition(t *rapid.T) *volume.Partition {
	var paths []string
	for _, p := range m.v.Table.Partitions() {
		paths = append(paths, p.Path())
	}
	p, _ := m.v.Table.PartitionOf(pick(t, "partition", paths))
	return p
}

// segment draws one of all segments in the segment table.
func (m *life) segment(t *rapid.T, ok func(volume.Segment) bool) (*volume.Partition, volume.Segment) {
	p := m.knownPartition(t)
	var segs []volume.Segment
	for _, s := range p.Segments() {
		if ok == nil || ok(s) {
			segs = append(segs, s)
		}
	}
	if len(segs) == 0 {
		t.Skip("nothing there")
	}
	s := segs[rapid.IntRange(0, len(segs)-1).Draw(t, "segment")]
	t.Logf("%s/%d", p.Path(), s.Start)
	return p, s
}

// uploadNext runs the next upload of a partition's queue, as the uploader does. It returns false if
// the queue has nothing to do now.
func (m *life) uploadNext(p *volume.Partition) bool {
	u := m.b.uploader
	if !m.b.Gate.MayAct() {
		return false
	}
	m.background("look", func() error { u.refresh(p, true, u.watermarks()); return nil })
	l := u.queues[p]
	if l == nil {
		return false
	}
	if _, ready := l.startable(time.Now()); !ready {
		return false
	}
	a, _ := u.admit(l, time.Now()) // refresh has dropped the stale uploads
	m.background("upload", func() error {
		r := u.runAttempt(context.Background(), l, a)
		u.finish(context.Background(), r)
		if m.storeFault == storeHealthy || objstore.Retryable(r.err) {
			return r.err
		}
		return nil
	})
	return true
}

func (m *life) upload(t *rapid.T) {
	if !m.uploadNext(m.knownPartition(t)) {
		t.Skip("nothing to upload")
	}
}

// uploadAll commits all records, and uploads all sealed segments.
func (m *life) uploadAll() {
	m.writeCheckpoints(false)
	m.refreshDeleted()
	for _, p := range m.v.Table.Partitions() {
		for range 30 {
			if !m.uploadNext(p) {
				break
			}
		}
	}
}

// refreshDeleted makes the uploader refresh the deleted partitions once more, because the watch also
// reports them.
func (m *life) refreshDeleted() {
	u := m.b.uploader
	gone := slices.SortedFunc(maps.Keys(u.queues), func(a, b *volume.Partition) int { return strings.Compare(a.Path(), b.Path()) })
	gone = slices.DeleteFunc(gone, func(p *volume.Partition) bool { return slices.Contains(m.v.Table.Partitions(), p) })
	for _, p := range gone {
		m.background("look", func() error { u.refresh(p, true, u.watermarks()); return nil })
	}
}

// uploadStep takes an upload one step further, or begins one.
func (m *life) uploadStep(t *rapid.T) {
	if m.v.Owner.Err() != nil {
		t.Skip("not claimed")
	}
	ctx := context.Background()
	i := rapid.IntRange(0, 2).Draw(t, "which")
	if i >= len(m.inFlight) {
		p, s := m.segment(t, nil)
		m.background("verify", func() error {
			verified, err := m.v.Transfers.Verify(ctx, p, s)
			if err == nil {
				m.inFlight = append(m.inFlight, &lifeUpload{verification: verified})
			}
			return err
		})
		return
	}
	u := m.inFlight[i]
	done := func() { m.inFlight = slices.DeleteFunc(m.inFlight, func(o *lifeUpload) bool { return o == u }) }
	switch {
	case u.verification != nil:
		verified := u.verification
		u.verification = nil
		m.background("begin", func() (err error) {
			u.up, err = verified.Begin()
			if err != nil {
				done()
			}
			return err
		})
	case u.sent < len(u.up.Objects):
		m.background("put", func() error {
			o := u.up.Objects[u.sent]
			_, err := m.store.Put(ctx, o.Key, o.Body, objstore.PutOptions{Metadata: o.Metadata})
			if err == nil {
				u.sent++
				return nil
			}
			if permanent(err) { // changed meanwhile
				defer u.up.Close()
				done()
				return u.up.Abort()
			}
			return err
		})
	default:
		defer done()
		m.background("commit", func() error {
			defer u.up.Close()
			return u.up.Commit()
		})
	}
}

// evict tries to evict a random segment, whether it is evictable or not.
func (m *life) evict(t *rapid.T) {
	p, s := m.segment(t, nil)
	m.background("evict", func() error { return m.v.Transfers.Evict(context.Background(), p, s) })
}

// evictBackwards tries to evict all segments, in the order in which the fewest are evictable.
func (m *life) evictBackwards(*rapid.T) {
	for _, p := range m.v.Table.Partitions() {
		for _, s := range slices.Backward(p.Segments()) {
			m.background("evict", func() error { return m.v.Transfers.Evict(context.Background(), p, s) })
		}
	}
}

// evictAfterLocalGap makes a segment local that precedes uploaded segments, and tries to evict those
// segments.
func (m *life) evictAfterLocalGap(t *rapid.T) {
	m.uploadAll()
	_, s := m.segment(t, func(s volume.Segment) bool { return s.State == volume.Uploaded })
	m.background("discard an upload", func() error { return m.v.Transfers.DiscardUpload(s.File) })
	m.evictBackwards(t)
}

func (m *life) evictByRule(r evict.Rule) {
	m.retention.For = func(string) evict.Rule { return r }
	m.background("evict by rule", func() error {
		m.b.Evictor.ScanChanged(context.Background(), m.v.Table.Partitions())
		return nil
	})
	m.retention = keepAll()
}

// tierOut evicts every evictable segment.
func (m *life) tierOut(*rapid.T) {
	m.checkpoint()
	m.uploadAll()
	m.evictByRule(evict.Rule{Tiered: true})
}

func (m *life) rehydrate(t *rapid.T) {
	_, s := m.segment(t, func(s volume.Segment) bool { return s.State == volume.Remote || s.State == volume.Rehydrating })
	m.background("rehydrate", func() error { return m.v.Transfers.Rehydrate(context.Background(), s.File) })
}

// collectGarbage advances the clock and deletes the objects that are due.
func (m *life) collectGarbage(wait time.Duration) {
	time.Sleep(wait)
	m.background("retire", func() error {
		m.b.collector.Pass(context.Background())
		return nil
	})
}

// sweepOne runs a housekeeping scenario, in which there may or may not be anything to find.
func (m *life) sweepOne(t *rapid.T) {
	switch rapid.IntRange(0, 3).Draw(t, "what there is to find") {
	case 0:
		m.lose(t)
	case 1:
		m.sweep()
	default: // the next sweep finds it, before or after a restart
		m.delayedPut(t)
	}
}

// delayedContent is the content of the object of a delayed PUT.
const delayedContent = "late"

// isUnconfirmedPut reports whether an object is that of a delayed PUT from around a kill. The sweep must
// leave it, because a disk that was rolled back would not know its own uploads of that period either.
func (m *life) isUnconfirmedPut(key string) bool {
	if content, _ := m.store.Bytes(key); string(content) != delayedContent {
		return false
	}

	info, err := m.store.Head(context.Background(), key)
	m.must("head", err)
	for _, period := range m.v.Disk.Housekeeping.Read().Unconfirmed {
		if period.Contains(info.Modified) {
			return true
		}
	}
	return false
}

// delayedPut simulates a delayed PUT. It puts an unreferenced upload into the store, in the place of
// an earlier upload.
func (m *life) delayedPut(t *rapid.T) {
	var there []string
	for _, key := range m.store.Keys() {
		if strings.HasSuffix(key, ".log") {
			there = append(there, key)
		}
	}
	if len(there) == 0 {
		t.Skip("nothing uploaded yet")
	}
	key := pick(t, "sidecar", there)
	key = key[:strings.LastIndexByte(key, '-')]
	fault := m.storeFault
	m.storeFault = storeHealthy // the request was already in flight
	defer func() { m.storeFault = fault }()
	m.serial++
	m.must("put late", storetest.ErrOf(m.store.Put(context.Background(), fmt.Sprintf("%s-%016x.log", key, m.serial), objstore.BytesBody([]byte(delayedContent)), objstore.PutOptions{})))
}

// sweep compares the whole store with the markers, and deletes even the youngest orphans.
func (m *life) sweep() {
	time.Sleep(time.Second)
	m.background("sweep", func() error {
		if err := m.v.Owner.Check(context.Background()); err != nil {
			return err
		}
		r, err := m.compare()
		m.seen["orphan swept"] += r.Orphans.Uploads
		if err == nil && r.Missing > 0 {
			return errors.New("an object is missing")
		}
		return err
	})
}

func (m *life) compare() (sweep.Result, error) {
	stored := m.v.Sweeper.View()
	return sweep.Run(context.Background(), sweep.Options{
		Store: m.store, Volume: stored, Prefix: "p", Dirs: stored.Dirs(), Owner: "p/" + m.v.Owner.Identity().Name + "/owner",
		DeleteOrphans: true, Verify: true, RequestBudget: 1000, Log: m.b.opt.Log,
	}, "")
}

// lose deletes the object of a segment that is still local, and runs housekeeping before any other
// operation can notice.
func (m *life) lose(t *rapid.T) {
	if m.storeFault != storeHealthy || m.stepsToKill >= 0 || m.v.Owner.Err() != nil {
		t.Skip("other things go wrong")
	}
	_, s := m.segment(t, func(s volume.Segment) bool { return s.State == volume.Uploaded })
	m.must("lose an object", m.store.Delete(context.Background(), m.objectOf(s.Record)))
	m.background("verify", func() error {
		r, err := m.compare()
		if err == nil && r.Reuploads != 1 {
			return errors.New("the lost object was not found out")
		}
		m.seen["uploaded again"]++
		return err
	})
}
