package upload

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/tier"
)

// Manifests writes what the store has of a volume into the store, so that a lost source can be made anew. Nothing else waits for it, and
// what fails is tried again.
type Manifests struct {
	b     *Background
	every time.Duration
	watch *tier.Watch

	due     map[*tier.Partition]struct{}
	summary uint64 // summaryOf the volume's own as it was last written
	stored  bool   // the volume's own was written with an uploaded partition in it
	owed    bool   // a partition's has changed since
	failing bool

	logs map[string]source.LogState // of the volume's own as it was last read

	mu      sync.Mutex                  // guards what follows
	written map[*tier.Partition]written // what the store has
}

// written is what the store has of a manifest.
type written struct {
	key    string
	digest uint64 // of all but its time
}

// firstManifests is how long after the first upload of a mount its manifests are written at the latest: before that a restore of a new volume
// does not know the broker's files.
const firstManifests = time.Minute

// manifestsAtOnce is how many are written at the same time.
const manifestsAtOnce = 8

// Manifests returns what writes the manifests of the volume, each at most once in an interval.
func (b *Background) Manifests(every time.Duration) *Manifests {
	return &Manifests{
		b: b, every: every, watch: b.opt.Volume.Watch(),
		due: map[*tier.Partition]struct{}{}, written: map[*tier.Partition]written{},
	}
}

// Run writes the manifests of what changes, until ctx ends. It compares the volume's own in every
// interval, because a broker moves a log start offset without touching the partition.
func (m *Manifests) Run(ctx context.Context) {
	for {
		pause := m.every
		if !m.stored {
			pause = min(pause, firstManifests)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		m.round(ctx, false)
	}
}

// Finish gives a last sign of life after Run has returned. Unless the background is paused it also writes what is not written yet: then the manifests
// say what the source has.
func (m *Manifests) Finish(ctx context.Context) {
	if _, away := m.b.opt.Away(); !away {
		m.giveLastSign(ctx)
		m.round(ctx, true)
	}
	m.watch.Close()
}

// giveLastSign tells the store how far the mount has come, so that a snapshot from its time is known as an older state.
func (m *Manifests) giveLastSign(ctx context.Context) {
	if m.b.opt.Volume.Owner() != nil {
		return
	}
	if err := m.b.opt.Volume.GiveLastSign(ctx); err != nil {
		m.b.opt.Log.Info("cannot write the final heartbeat; a rollback to a snapshot from the last minutes of this mount would not be detected", "err", err)
	}
}

// round writes the manifests that are due. The volume's own follows when all others are written: who finds a partition neither in it nor
// beside it takes the partition for removed.
func (m *Manifests) round(ctx context.Context, last bool) {
	for _, p := range m.watch.Take() {
		m.due[p] = struct{}{}
	}
	if !m.b.mayAct() || m.b.opt.Volume.Unread() > 0 { // the volume's own needs to know all partitions
		return
	}
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	confirmed := sync.OnceValue(func() error { return m.b.opt.Volume.CheckOwner(ctx) })
	changed, err := m.partitions(ctx, confirmed)
	m.owed = m.owed || changed
	if err == nil {
		err = m.volume(ctx, confirmed, last)
	}
	m.report(ctx, err)
}

// partitions writes the manifests that are due, and reports whether any was not what the store has.
func (m *Manifests) partitions(ctx context.Context, confirmed func() error) (changed bool, err error) {
	var g errgroup.Group
	g.SetLimit(manifestsAtOnce)
	for _, p := range slices.Collect(maps.Keys(m.due)) {
		g.Go(func() error {
			news, err := m.partition(ctx, p, confirmed)
			m.mu.Lock()
			defer m.mu.Unlock()
			if changed = changed || news; err == nil {
				delete(m.due, p)
			}
			return err
		})
	}
	err = g.Wait()
	return changed, err
}

// partition brings the manifest of a partition up to date.
func (m *Manifests) partition(ctx context.Context, p *tier.Partition, confirmed func() error) (changed bool, err error) {
	manifest, err := p.Manifest()
	if err != nil {
		return false, err
	}
	m.mu.Lock()
	before, known := m.written[p]
	m.mu.Unlock()
	key, ever := p.ManifestKey()
	now := written{key, digestOf(manifest)}
	if known && now == before || manifest == nil && !ever {
		return false, nil
	}
	if err := confirmed(); err != nil {
		return false, err
	}
	if manifest == nil {
		err = m.b.opt.Store.Delete(ctx, key)
	} else {
		manifest.Written = time.Now()
		err = put(ctx, m.b.opt.Store, key, *manifest)
	}
	if err == nil {
		m.mu.Lock()
		m.written[p] = now
		m.mu.Unlock()
	}
	return true, err
}

// volume writes the volume's own manifest if it has changed, or if this is the last round.
func (m *Manifests) volume(ctx context.Context, confirmed func() error, last bool) error {
	there := map[*tier.Partition]bool{}
	for _, p := range m.b.opt.Volume.Partitions() {
		there[p] = true
	}
	maps.DeleteFunc(m.written, func(p *tier.Partition, _ written) bool { return !there[p] })
	manifest, key, err := m.b.opt.Volume.VolumeManifest()
	if err != nil {
		return err
	}
	m.fillTruncated(manifest)
	summary := summaryOf(manifest)
	empty := m.summary == 0 && len(manifest.Partitions)+len(manifest.Logs) == 0
	if !m.owed && !last && (empty || summary == m.summary) {
		return nil
	}
	if err := confirmed(); err != nil {
		return err
	}
	manifest.Written = time.Now()
	if err := put(ctx, m.b.opt.Store, key, *manifest); err != nil {
		return err
	}
	m.stored, m.owed, m.summary = m.stored || len(manifest.Partitions) > 0, false, summary
	return nil
}

// fillTruncated gives the empty files of Iggy's partitions their previous content. The server
// truncates a consumer's offset file before each write.
func (m *Manifests) fillTruncated(manifest *source.VolumeManifest) {
	if manifest.Layout != layout.Iggy {
		return
	}
	for at, state := range manifest.Logs {
		for name, content := range state.Files {
			if len(content) == 0 {
				state.Files[name] = m.logs[at].Files[name]
			}
		}
	}
	m.logs = manifest.Logs
}

// summaryOf is a digest of what must reach the store within an interval. It leaves out the high
// watermarks and recovery points, which change with every record.
func summaryOf(m *source.VolumeManifest) uint64 {
	if m.Layout == layout.Iggy {
		return digestOf([]any{m.Partitions, m.Logs, m.Files})
	}
	return digestOf([]any{m.Partitions, m.Logs, m.Files[source.LogStartFile]})
}

func put[M source.Manifest | source.VolumeManifest](ctx context.Context, s objstore.Store, key string, m M) error {
	b, err := source.EncodeManifest(m)
	if err != nil {
		return err
	}
	return s.Put(ctx, key, objstore.BytesBody(b), objstore.PutOptions{})
}

// digestOf tells manifests without a time apart, and from none.
func digestOf(m any) uint64 {
	b, _ := json.Marshal(m) // what can be encoded for the store can be encoded here
	return xxh3.Hash(b)
}

// report logs the first failure, and the first success after it.
func (m *Manifests) report(ctx context.Context, err error) {
	switch {
	case errors.Is(err, tier.ErrNotOwner):
		m.b.learnedNotOwner(err)
	case err != nil && ctx.Err() == nil && !m.failing:
		m.failing = true
		m.b.opt.Log.Warn("cannot write manifests; retrying. If this disk is lost meanwhile, a restore needs more requests to the store", "err", err)
	case err == nil && m.failing:
		m.failing = false
		m.b.opt.Log.Info("manifest uploads have recovered")
	}
}
