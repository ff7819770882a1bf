package upload

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/metrics/alert"
)

// Manifests writes a volume's manifests to the store, so that a lost backing directory can be
// rebuilt. Only the deletion of objects waits for it, and failed writes are retried.
type Manifests struct {
	b     *Background
	every time.Duration
	watch *volume.Watch

	finished atomic.Bool // Finish has been called

	// busy has an element while a round runs, and guards the fields below up to mu.
	busy        chan struct{}
	synced      time.Time // when Sync last succeeded
	required    bool      // the volume manifest is written even if it lists nothing
	due         map[*volume.Partition]struct{}
	summary     uint64 // summaryOf the volume manifest that was last written
	stored      bool   // a volume manifest with an uploaded partition has been written
	volumeStale bool   // the change of a partition manifest needs a new volume manifest
	failing     bool
	key         string // the name of the key with which the manifests are written, or ""

	logs          map[string]bucket.LogState // from the volume manifest that was last built
	volumeWritten time.Time                  // the stamp of the one that was last stored

	mu        sync.Mutex                     // guards the fields below
	written   map[*volume.Partition]written  // the manifests in the store
	unsettled map[*volume.Partition]struct{} // compacted partitions whose manifests are postponed
	current   time.Time                      // when the last complete round began
}

// written identifies the version of a manifest that is in the store. After a failed request it has
// only next.
type written struct {
	key    string
	digest uint64 // of all fields except the timestamp
	next   uint64 // see bucket.Manifest.Next; 0 without a manifest

	postponed bool // see [Manifests.IsPostponed]
}

// extendedBy reports whether m continues the stored manifest of a Kafka log with further uploads. A
// compacted log is excluded, because it depends on the log cleaner's checkpoint.
func (w written) extendedBy(m *bucket.Manifest) bool {
	if m == nil || m.Layout != layout.Kafka || m.Compacted {
		return false
	}
	return w.next > 0 && m.Next > w.next
}

// firstManifestDelay is the maximum time from a mount's first upload until its manifests are
// written. Before that, a restore of a new volume cannot recover the broker's other files.
const firstManifestDelay = time.Minute

// manifestConcurrency is how many manifests are written concurrently.
const manifestConcurrency = 8

// Manifests returns a writer for the volume's manifests, which writes each manifest at most once
// per interval.
func (b *Background) Manifests(every time.Duration) *Manifests {
	m := &Manifests{
		b: b, every: every, watch: b.volume.Table.Watch(), busy: make(chan struct{}, 1),
		due: map[*volume.Partition]struct{}{}, written: map[*volume.Partition]written{}, unsettled: map[*volume.Partition]struct{}{},
	}
	b.manifests.Store(m)
	return m
}

// Run writes the manifests that change, until ctx ends. It checks the volume manifest in every
// interval, because a broker advances a log start offset without touching the partition.
func (m *Manifests) Run(ctx context.Context) {
	for delay := min(m.every, firstManifestDelay); ; {
		if !m.awaitRound(ctx, delay) {
			return
		}
		m.exclusively(ctx, func() {
			if !m.backupSyncs() {
				m.round(ctx, false)
			}
			if m.stored {
				delay = m.every
			}
		})
	}
}

// backupSyncs reports whether the backup's rounds come about as often as those of Run, and so suffice.
func (m *Manifests) backupSyncs() bool {
	return !m.synced.IsZero() && time.Since(m.synced) <= m.every+m.every/4
}

// Sync writes the manifests that have changed now, and the volume manifest if there is none yet. It
// reports whether that has succeeded.
func (m *Manifests) Sync(ctx context.Context) (ok bool) {
	m.exclusively(ctx, func() {
		m.required = true
		if ok = m.round(ctx, false); ok {
			m.synced = time.Now()
		}
	})
	return ok
}

// Flush writes the manifests that have changed now, and reports whether that has succeeded. Unlike
// Sync, it does not replace the next regular round. It does not wait for an unreachable store, and
// writes nothing after Finish.
func (m *Manifests) Flush(ctx context.Context) (ok bool) {
	if _, unreachable := m.b.opt.Unreachable(); unreachable {
		return false
	}
	return m.flush(ctx)
}

func (m *Manifests) flush(ctx context.Context) (ok bool) {
	m.exclusively(ctx, func() {
		if !m.finished.Load() {
			ok = m.round(ctx, false)
		}
	})
	return ok
}

// Listed returns the offset up to which the stored manifest of a partition lists all segments. known
// is false if this process has not stored one, and there may be one from an earlier process.
func (m *Manifests) Listed(p *volume.Partition) (next uint64, known bool) {
	_, ever := p.ManifestKey()
	m.mu.Lock()
	defer m.mu.Unlock()
	w, known := m.written[p]
	return w.next, known || !ever
}

// exclusively calls do when no other round is running, unless ctx ends first.
func (m *Manifests) exclusively(ctx context.Context, do func()) {
	select {
	case m.busy <- struct{}{}:
		defer func() { <-m.busy }()
		do()
	case <-ctx.Done():
	}
}

// Finish writes the final heartbeat, and must be called after Run has returned. Unless background
// work is paused, it also writes the pending manifests, so that they match the backing directory.
// It writes nothing if the store is unreachable.
func (m *Manifests) Finish(ctx context.Context) {
	m.finished.Store(true)
	if _, unreachable := m.b.opt.Unreachable(); !unreachable {
		m.writeFinalHeartbeat(ctx)
		m.exclusively(ctx, func() { m.round(ctx, true) }) // a Flush may be running
	}
	m.watch.Close()
}

// writeFinalHeartbeat records the mount's final state in the store, so that a rollback to a
// snapshot taken during this mount can be detected.
func (m *Manifests) writeFinalHeartbeat(ctx context.Context) {
	if !m.b.volume.Owner.MayOwn() {
		return
	}
	if err := m.b.volume.Owner.FinalHeartbeat(ctx); err != nil {
		m.b.opt.Log.Info("cannot write the final heartbeat; a rollback to a snapshot from the last minutes of this mount would not be detected", "err", err)
	}
}

// round writes the manifests that are due. The volume manifest is written after the partition
// manifests, because a restore treats a partition that it does not list as removed.
func (m *Manifests) round(ctx context.Context, last bool) (ok bool) {
	began := time.Now()
	m.retryUnsettled()
	for _, p := range m.watch.Take() {
		m.due[p] = struct{}{}
	}
	if !m.b.Gate.MayAct() || m.b.volume.Scanner.Remaining() > 0 { // the volume manifest must list all partitions
		return false
	}
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	if err := m.followKey(ctx); err != nil {
		m.report(ctx, err)
		return false
	}
	if err := m.b.volume.Resume(ctx); err != nil {
		m.report(ctx, err)
		return false
	}
	m.b.volume.Deleted.ReportMissing(m.b.volume.Disk.Root)
	confirmed := ownership.Once(func() error { return m.b.volume.Owner.Check(ctx) })
	changed, err := m.partitions(ctx, confirmed)
	m.volumeStale = m.volumeStale || changed
	// A partition whose manifest has failed stays due, and must not hold back the others.
	err = cmp.Or(m.volume(ctx, confirmed, last), err)
	m.report(ctx, err)
	if err != nil {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.current = began
	return true
}

// followKey makes all stored manifests due after a reload or a rotation has changed the active key.
func (m *Manifests) followKey(ctx context.Context) error {
	key, err := m.b.opt.Store.ActiveName(ctx)
	if err != nil || key == m.key {
		return err
	}
	m.key = key
	m.volumeStale = m.volumeStale || m.summary != 0
	m.b.volume.Deleted.Wake()
	m.mu.Lock()
	defer m.mu.Unlock()
	for p, w := range m.written {
		m.written[p] = written{next: w.next}
		m.due[p] = struct{}{}
	}
	return nil
}

// partitions writes the partition manifests that are due, and reports whether any of them needs a
// new volume manifest.
func (m *Manifests) partitions(ctx context.Context, confirmed func() error) (changed bool, err error) {
	beforeWrite := ownership.Once(func() error {
		if err := confirmed(); err != nil {
			return err
		}
		m.outdateSnapshots(ctx)
		return nil
	})

	var g errgroup.Group
	g.SetLimit(manifestConcurrency)
	for _, p := range slices.Collect(maps.Keys(m.due)) {
		g.Go(func() error {
			news, err := m.publish(ctx, p, beforeWrite)
			m.mu.Lock()
			defer m.mu.Unlock()
			changed = changed || news
			if err != nil {
				return fmt.Errorf("%s: %w", p.Path(), err)
			}
			delete(m.due, p)
			return nil
		})
	}
	err = g.Wait()
	return changed, err
}

// outdateSnapshots writes a heartbeat before the manifests name new uploads. A snapshot of the disk
// that lacks those uploads then cannot claim the volume, and replace the manifests. After a failure the
// manifests matter more, and the orphan sweep still spares the uploads.
func (m *Manifests) outdateSnapshots(ctx context.Context) {
	if m.finished.Load() { // the final heartbeat must stay the last one
		return
	}
	if err := m.b.volume.Owner.ExtraHeartbeat(ctx); err != nil {
		m.b.opt.Log.Debug("cannot write a heartbeat before the manifests", "err", err)
	}
}

// partition stores the manifest of a partition unless the store has it, or deletes it if it is nil.
// changed is set if the volume manifest has to follow.
func (m *Manifests) partition(ctx context.Context, p *volume.Partition, manifest *bucket.Manifest, confirmed func() error) (changed bool, err error) {
	m.mu.Lock()
	before, known := m.written[p]
	m.mu.Unlock()
	key, ever := p.ManifestKey()
	now := written{key: key, digest: digestOf(manifest)}
	if manifest != nil {
		now.next = manifest.Next
	}
	before.postponed = false
	unchanged := known && now == before
	neverNeeded := manifest == nil && !ever
	if unchanged || neverNeeded {
		return false, nil
	}
	if err := confirmed(); err != nil {
		return false, err
	}
	// A failure must not hold back the backup of new records. KeepDeleted retries, and reports it.
	if err := m.b.volume.Deleted.SyncRemovals(ctx, p.Path()); err != nil {
		m.b.volume.Deleted.Wake()
	}
	if m.b.volume.Deleted.Unstored()[p.Path()] { // the stored manifest still describes the whole replica
		if err := m.b.volume.Deleted.StoreFinal(ctx); err != nil {
			return false, err
		}
	}
	if manifest == nil {
		err = m.b.opt.Store.Delete(ctx, key)
	} else {
		manifest.Written = m.now(manifest.Layout)
		err = put(ctx, m.b.opt.Store, key, *manifest)
	}
	if err != nil { // the store may have either version, so the next round must write in any case
		now = written{next: min(before.next, now.next)}
	}
	if err == nil || known {
		m.mu.Lock()
		m.written[p] = now
		m.mu.Unlock()
	}

	// The volume manifest can have megabytes. After an upload, it would add only the high watermarks,
	// which the backup's tail index has too. summaryOf notices any other change of the log.
	redundant := before.extendedBy(manifest) && m.backupSyncs()
	return !redundant, err
}

// volume writes the volume manifest if it has changed, or if this is the last round.
func (m *Manifests) volume(ctx context.Context, confirmed func() error, last bool) error {
	there := map[*volume.Partition]bool{}
	for _, p := range m.b.volume.Table.Partitions() {
		there[p] = true
	}
	m.mu.Lock()
	maps.DeleteFunc(m.written, func(p *volume.Partition, _ written) bool { return !there[p] })
	m.mu.Unlock()
	manifest, key, err := m.b.volume.Manifest()
	if err != nil {
		return err
	}
	// Only now have all replicas that the manifest omits a final manifest, which must be stored first.
	if err := m.b.volume.Deleted.StoreFinal(ctx); err != nil {
		return err
	}
	m.recordLogStartTimes(manifest)
	m.logs = manifest.Logs
	summary := summaryOf(manifest)
	empty := !m.required && m.summary == 0 && len(manifest.Partitions)+len(manifest.Logs) == 0
	if !m.volumeStale && !m.predatesRemoval() && !last && (empty || summary == m.summary) {
		return nil
	}
	if err := confirmed(); err != nil {
		return err
	}
	manifest.Written = m.now(manifest.Layout)
	if err := put(ctx, m.b.opt.Store, key, *manifest); err != nil {
		return err
	}
	m.stored = m.stored || len(manifest.Partitions) > 0
	m.volumeStale = false
	m.summary = summary
	m.volumeWritten = manifest.Written
	return nil
}

// now returns the date of a manifest. The catalog compares that of Iggy with the timestamps of the
// records, which the server takes from the machine's clock.
func (m *Manifests) now(kind layout.Kind) time.Time {
	if kind == layout.Iggy {
		return time.Now()
	}
	return m.b.volume.Clock.Now()
}

// recordLogStartTimes records since when each log has had its first segment.
func (m *Manifests) recordLogStartTimes(manifest *bucket.VolumeManifest) {
	for at, state := range manifest.Logs {
		before := m.logs[at]
		sameTopic := bytes.Equal(before.Files[bucket.TopicFile], state.Files[bucket.TopicFile])
		if sameTopic && before.Start == state.Start {
			state.StartSeen = before.StartSeen
		} else if state.Start > 0 {
			state.StartSeen = m.now(manifest.Layout)
		}
		manifest.Logs[at] = state
	}
}

// summaryOf returns a digest of the fields that must reach the store within an interval. It omits
// the high watermarks and recovery points, which change with every record.
func summaryOf(m *bucket.VolumeManifest) uint64 {
	if m.Layout == layout.Iggy {
		return digestOf([]any{m.Partitions, m.Logs, m.Unknown, m.Files})
	}
	return digestOf([]any{m.Partitions, m.Logs, m.Unknown, m.Files[bucket.LogStartFile]})
}

func put[M bucket.Manifest | bucket.VolumeManifest](ctx context.Context, s *bucket.Bucket, key string, m M) error {
	b, err := bucket.EncodeManifest(m)
	if err != nil {
		return err
	}
	return bucket.PutEnvelope(ctx, s, key, b)
}

// digestOf returns a hash of m, which may be nil. The timestamp of a manifest must not be set yet.
func digestOf(m any) uint64 {
	b, _ := json.Marshal(m) // cannot fail for a value that can be encoded for the store
	return xxh3.Hash(b)
}

// report logs the first failure, and the first success after it.
func (m *Manifests) report(ctx context.Context, err error) {
	switch {
	case errors.Is(err, ownership.ErrNotOwner):
		m.b.Gate.LearnedNotOwner(err)
	case err != nil && ctx.Err() == nil && !m.failing:
		m.failing = true
		m.b.opt.Log.Warn("cannot write manifests; retrying. If this disk is lost meanwhile, a restore needs more requests to the store", "err", err, alert.Ongoing("manifests"))
	case err == nil && m.failing:
		m.failing = false
		alert.Clear(m.b.opt.Log, "manifests")
		m.b.opt.Log.Info("manifest uploads have recovered")
	}
}
