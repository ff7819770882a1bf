package history

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
)

// parallel is the number of manifests that are handled at the same time.
const parallel = 8

// ErrKept reports that a volume cannot be decommissioned because it keeps a deleted topic.
var ErrKept = errors.New("the volume keeps the objects of a removed partition")

// Sync uploads the manifests that the store may lack, and deletes those whose period is over. It
// returns when it has work again, or zero if only [Keeper.C] can bring more. It makes no request if
// the volume has had no backup. The volume's scan must be complete.
func (k *Keeper) Sync(ctx context.Context) (next time.Time, err error) {
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	p, err := k.beginPass(ctx)
	if err != nil {
		return time.Time{}, err
	}
	defer p.end()
	if err := p.syncAll(ctx); err != nil {
		return time.Time{}, err
	}
	if next, err = p.findMoved(ctx); err != nil {
		return time.Time{}, err
	}
	for _, e := range k.list() {
		if due := nextExpiry(e.manifest); next.IsZero() || due.Before(next) {
			next = due
		}
	}
	if next.IsZero() {
		return next, nil
	}
	return k.opt.Clock.Deadline(next), nil
}

// Unstored returns the paths of the removed replicas whose final manifests the store may lack. Until it
// has them, only the earlier manifests and the tail index show that such a replica has existed, so
// the caller must store nothing that omits it.
func (k *Keeper) Unstored() map[string]bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	paths := map[string]bool{}
	for e := range k.unstored {
		paths[e.manifest.Manifest.Path] = true
	}
	return paths
}

// StoreFinal stores the final manifests of [Keeper.Unstored].
func (k *Keeper) StoreFinal(ctx context.Context) error {
	if len(k.Unstored()) == 0 {
		return nil
	}
	p, err := k.beginPass(ctx)
	if err != nil {
		return err
	}
	defer p.end()

	k.mu.Lock()
	due := slices.Collect(maps.Keys(k.unstored))
	k.mu.Unlock()
	return each(due, func(e *entry) error {
		err := p.sync(ctx, e)
		if err == nil || e.stored { // Sync retries what the disk has refused
			return nil
		}
		return fmt.Errorf("final manifest of %s: %w", e.manifest.Manifest.Path, err)
	})
}

// Drain prepares the decommissioning of the volume, and deletes the history and the manifests that
// keep nothing. It fails with [ErrKept] while any other manifest exists.
func (k *Keeper) Drain(ctx context.Context) error {
	if _, err := k.Sync(ctx); err != nil {
		return err
	}
	p, err := k.beginPass(ctx)
	if err != nil {
		return err
	}
	defer p.end()
	all := k.list()
	slices.SortFunc(all, func(a, b *entry) int { return b.manifest.Until.Compare(a.manifest.Until) })
	if i := slices.IndexFunc(all, func(e *entry) bool { return mayHaveMoved(e.manifest) }); i >= 0 {
		m := all[i].manifest
		return fmt.Errorf("%w, %s, until %s; to release them earlier, mount with backup.enabled and a backup.keep_deleted of 0",
			ErrKept, m.Manifest.Path, m.Until.UTC().Format(time.RFC3339))
	}
	if u := k.HistoryUsage(); u.Segments > 0 {
		k.opt.Log.Warn("decommissioning ends the volume's history; only other replicas still have these removed segments", "segments", u.Segments)
	}
	return each(all, func(e *entry) error { return p.expire(ctx, e) })
}

// pass is one call of [Keeper.Sync], [Keeper.SyncRemovals], [Keeper.StoreFinal] or [Keeper.Drain].
type pass struct {
	*Keeper
	checkOwner func() error // asks the store only once
}

// beginPass waits until no other pass is running.
func (k *Keeper) beginPass(ctx context.Context) (*pass, error) {
	select {
	case k.syncing <- struct{}{}:
		return &pass{Keeper: k, checkOwner: ownership.Once(func() error { return k.opt.Volume.CheckOwner(ctx) })}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (p *pass) end() { <-p.syncing }

// syncAll brings the disk and the store up to date with all manifests and noted removals.
func (p *pass) syncAll(ctx context.Context) error {
	// A failed listing must not keep a new manifest from the store.
	adoptErr := p.adopt(ctx)
	tried := p.flushAll()
	defer tried()
	return errors.Join(adoptErr, each(p.groups(), func(group []*entry) error { return p.syncGroup(ctx, group) }))
}

// each calls do for all items, also after a failure, and returns the first error.
func each[T any](items []T, do func(T) error) error {
	var g errgroup.Group
	g.SetLimit(parallel)
	for _, item := range items {
		g.Go(func() error { return do(item) })
	}
	return g.Wait()
}

// owns reports whether this volume wrote a manifest, at this prefix. A fork has the files of its
// original, and a copied bucket has manifests whose keys are in the original bucket.
func (k *Keeper) owns(m *bucket.FinalManifest) bool {
	id := k.opt.Volume.Identity()
	return m.Volume == id.ID && m.Home == bucket.JoinKey(k.opt.Prefix, id.Name)
}

func (k *Keeper) key(id name) string { return k.keyPrefix(id.dir) + id.id.String() }

// keyPrefix returns the prefix of the keys of the manifests in a directory.
func (k *Keeper) keyPrefix(dir string) string {
	if dir == bucket.HistoryDir {
		return bucket.HistoryPrefix(k.opt.Prefix, k.opt.Volume.Identity().Name)
	}
	return bucket.FinalManifestPrefix(k.opt.Prefix, k.opt.Volume.Identity().Name)
}

// period returns how long after its last removal a manifest is kept with the current settings.
func (k *Keeper) period(m *bucket.FinalManifest) time.Duration {
	switch {
	case m.History != nil && k.opt.History != nil:
		return k.opt.History(catalog.TopicOf(m.Manifest.Path))
	case m.History == nil && k.opt.Period != 0:
		return max(k.opt.Period, 0)
	}
	return m.Until.Sub(m.Removed)
}

// sync brings the disk and the store up to date with one entry and with the configured period.
func (p *pass) sync(ctx context.Context, e *entry) error {
	m := *e.manifest
	period := p.period(&m)
	m.Until = m.Removed.Add(period)
	switch {
	case !p.owns(&m):
		return p.forget(e)
	case period == 0 || !p.opt.Clock.Earliest().Before(m.Until):
		return p.expire(ctx, e)
	case !m.Until.Equal(e.manifest.Until):
		e.saved, e.stored = false, false
		p.replace(e, &m)
	}
	var saveErr error // a full disk must not keep the manifest from the store, nor the reverse
	if !e.saved {
		saveErr = p.save(e.id, &m)
		e.saved = saveErr == nil
	}
	key, putErr := p.opt.Store.ActiveName(ctx)
	if putErr == nil && (!e.stored || key != e.storedKey) {
		putErr = p.put(ctx, e, &m)
		e.stored = putErr == nil
		e.storedKey = key
	}
	if err := errors.Join(saveErr, putErr); err != nil {
		return err
	}
	return p.expireSegments(ctx, e)
}

// rewrite gives an entry a manifest that names fewer uploads. It releases the others last.
func (p *pass) rewrite(ctx context.Context, e *entry, m *bucket.FinalManifest) error {
	e.stored = false // unknown if the PUT fails
	if err := p.put(ctx, e, m); err != nil {
		return err
	}
	if err := p.save(e.id, m); err != nil {
		return err
	}
	e.saved, e.stored = true, true
	p.replace(e, m)
	return nil
}

func (p *pass) put(ctx context.Context, e *entry, m *bucket.FinalManifest) error {
	b, err := bucket.EncodeManifest(*m)
	if err != nil {
		return err
	}
	if err := p.checkOwner(); err != nil {
		return err
	}
	e.fresh = false
	err = p.opt.Point("keep:put", func() error { return bucket.PutEnvelope(ctx, p.opt.Store, p.key(e.id), b) })
	if err != nil {
		return err
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.unstored, e)
	return nil
}

// expire deletes a manifest, and releases its uploads.
func (p *pass) expire(ctx context.Context, e *entry) error {
	if e.fresh {
		return p.forget(e)
	}
	if err := p.checkOwner(); err != nil {
		return err
	}
	if err := p.tombstoneUntracked(&e.manifest.Manifest); err != nil {
		return err
	}
	e.stored = false
	if err := p.opt.Point("keep:delete", func() error { return p.opt.Store.Delete(ctx, p.key(e.id)) }); err != nil {
		return err
	}
	if mayHaveMoved(e.manifest) {
		p.opt.Log.Info("the period of a removed partition is over; its objects are now deleted", "partition", e.manifest.Manifest.Path)
	}
	return p.forget(e)
}

func (k *Keeper) forget(e *entry) error {
	if err := k.unlink(e.id); err != nil {
		return err
	}
	k.replace(e, nil)
	return nil
}

// adopt takes over the volume's manifests that only the store has, once. The disk lacks them after
// a restore, a rollback or a downgrade.
func (p *pass) adopt(ctx context.Context) error {
	if p.listed {
		return nil
	}
	err := p.fetchMissing(ctx, bucket.DeletedDir)
	damagedHistory := slices.ContainsFunc(p.damaged, func(id name) bool { return id.dir == bucket.HistoryDir })
	if err == nil && (p.opt.History != nil || p.opt.HadBackup || damagedHistory) {
		err = p.fetchMissing(ctx, bucket.HistoryDir)
	}
	if err != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.keyMissing = p.keyMissing || errors.Is(err, codec.ErrKey)
		return fmt.Errorf("read the manifests of deleted partitions: %w", err)
	}
	// Only a pass changes damaged and keyMissing. The files of adopted manifests are written
	// again next.
	for _, id := range p.damaged {
		if err := p.unlink(id); err != nil {
			return err
		}
	}
	if len(p.damaged) > 0 || p.keyMissing {
		defer p.opt.Queue.Reconsider()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.listed = true
	p.damaged = nil
	p.keyMissing = false
	return nil
}

// fetchMissing adopts the listed manifests of one kind that the keeper does not have.
func (p *pass) fetchMissing(ctx context.Context, dir string) error {
	known := map[name]bool{}
	for _, e := range p.list() {
		known[e.id] = true
	}
	missing := map[name]objstore.Info{}
	prefix := p.keyPrefix(dir)
	err := bucket.PagerOf(p.opt.Store, prefix).Each(ctx, func(o objstore.Info) {
		if id, err := marker.ParseIncarnation(strings.TrimPrefix(o.Key, prefix)); err == nil && !known[name{dir, id}] {
			missing[name{dir, id}] = o
		}
	})
	if err != nil {
		return err
	}
	return each(slices.Collect(maps.Keys(missing)), func(id name) error { return p.fetch(ctx, id, missing[id]) })
}

// fetch adopts one listed manifest. It leaves an unusable object, and that of another volume with
// this name, to `tierfs gc`.
func (p *pass) fetch(ctx context.Context, id name, o objstore.Info) error {
	m, err := bucket.ReadManifest[bucket.FinalManifest](ctx, p.opt.Store, o)
	if err == nil {
		err = validate(id, &m)
	}
	switch {
	case errors.Is(err, objstore.ErrNotFound):
	case errors.Is(err, bucket.ErrManifest), errors.Is(err, bucket.ErrNewerManifest), errors.Is(err, objstore.ErrArchived):
		p.opt.Log.Error("the manifest of a deleted partition or of removed segments is unusable; this volume does not keep them", "object", o.Key, "err", err, alert.Event())
	case err != nil:
		return err
	case p.owns(&m):
		p.add(&entry{id: id, manifest: &m, stored: true})
	}
	return nil
}
