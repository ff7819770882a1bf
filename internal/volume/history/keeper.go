package history

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
)

// Volume is the keeper's view of its volume. The functions are called with no lock held, and may be
// called in parallel.
type Volume struct {
	// Identity returns the volume's id and name.
	Identity func() backing.Identity
	// CheckOwner fails unless the store confirms that this mount owns the volume.
	CheckOwner func(context.Context) error
	// InUse tells which of the uploads a marker references, or may reference.
	InUse func([]marker.Marker) *deletion.Usage
}

// Options configure a [Keeper].
type Options struct {
	// Period is how long a removed replica is kept, and also applies to those that were removed
	// earlier. A negative period keeps nothing. Zero means that the backup is off: the keeper takes no
	// new manifests, and each existing one keeps its end.
	Period time.Duration
	// History returns the same for the segments that Kafka removes from a replica of a topic, except
	// that 0 keeps nothing. It is nil if the backup is off. It must not block.
	History func(topic string) time.Duration
	// HadBackup is set if the store may have final manifests of the volume although the backup is off.
	HadBackup bool
	// StateDir is a descriptor of .tierfs. The caller keeps it open and closes it.
	StateDir            int
	Store               *bucket.Bucket
	Prefix, SharePrefix string
	Volume              Volume
	Queue               *deletion.Queue
	Registry            *backing.Registry
	Clock               *clock.Clock // may be nil
	// Step runs a durable step on the local disk, and Point a request between two crash points.
	Step, Point backing.StepFunc
	Log         *slog.Logger
}

// Keeper has the final manifests of one volume. It starts no goroutine: the caller runs
// [Keeper.Sync]. Its methods may be called in parallel.
type Keeper struct {
	opt     Options
	wake    chan struct{} // capacity 1
	missing atomic.Int64  // how many partitions ReportMissing has found last

	// syncing has an element while a pass runs, and guards the next three fields.
	syncing  chan struct{}
	listed   bool                 // the final manifests in the store have been adopted, or need not be
	checked  time.Time            // when the catalog was last searched for replicas that have moved
	removals catalog.RemovalCache // for the next search

	flushing sync.Mutex // held while pending removals are saved; taken before mu

	mu      sync.Mutex // guards the fields below
	entries map[name]*entry
	pending map[historyKey]*bucket.FinalManifest // removals that are in no entry yet
	uploads map[deletion.UploadKey]int           // how many entries and pending manifests name each upload
	// notes counts the calls of Note. unsynced has, by the path of a partition, the number of its last
	// note, until a pass has tried to store that.
	notes    uint64
	unsynced map[string]uint64
	// unstored has the entries of removed replicas of which the store may have no version.
	unstored map[*entry]bool
	// encrypted and encryptedBytes are the number and the size of the encrypted ones among uploads.
	encrypted, encryptedBytes int64
	// damaged has the manifests whose files are unreadable. All uploads are retained until Sync has
	// looked for their copies in the store.
	damaged []name
	// keyMissing is set if the store has a manifest that cannot be decrypted. All uploads are retained
	// until it is adopted.
	keyMissing bool
	// describing counts the calls of RetainAll that are not released yet.
	describing int
}

// name identifies a final manifest.
type name struct {
	dir string // [bucket.DeletedDir] or [bucket.HistoryDir]
	id  bucket.FinalManifestID
}

// entry is one final manifest. Once the keeper lists it, only a pass uses its fields.
type entry struct {
	id       name
	manifest *bucket.FinalManifest // replaced, but never modified
	// saved and stored are set if this process knows that the disk and the store have the manifest.
	saved, stored bool
	storedKey     string // the name of the key with which this process has stored it, or ""
	fresh         bool   // this process has created it, and has not sent it to the store
}

// Open reads the final manifests on the local disk, and makes the queue retain their uploads. It
// does not use the store.
func Open(opt Options) (*Keeper, error) {
	k := &Keeper{
		opt: opt, wake: make(chan struct{}, 1), syncing: make(chan struct{}, 1),
		unsynced: map[string]uint64{}, unstored: map[*entry]bool{},
		entries: map[name]*entry{}, pending: map[historyKey]*bucket.FinalManifest{}, uploads: map[deletion.UploadKey]int{},
	}
	for _, dir := range []string{bucket.DeletedDir, bucket.HistoryDir} {
		if err := k.load(dir); err != nil {
			return nil, fmt.Errorf("%s/%s: %w", backing.StateDir, dir, err)
		}
	}
	k.listed = opt.Period == 0 && opt.History == nil && !opt.HadBackup && len(k.damaged) == 0
	opt.Queue.Retain(k.retains)
	return k, nil
}

func (k *Keeper) load(dirName string) error {
	dir, err := k.openDir(dirName)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	if err := durable.RemoveTemp(dir); err != nil {
		return err
	}
	names, err := linux.Names(dir)
	if err != nil {
		return err
	}
	for _, base := range names {
		file := backing.StateDir + "/" + dirName + "/" + base
		id := name{dir: dirName}
		id.id, err = marker.ParseIncarnation(base)
		if err != nil {
			k.opt.Log.Warn("unexpected file among the manifests of deleted partitions", "file", file)
			continue
		}
		var m bucket.FinalManifest
		b, err := durable.ReadFile(dir, base, bucket.MaxFinalManifest)
		if err == nil {
			m, err = bucket.DecodeManifest[bucket.FinalManifest](b)
		}
		if err == nil {
			err = validate(id, &m)
		}
		if err != nil {
			k.opt.Log.Error("cannot read the manifest of a deleted partition or of removed segments; its copy in the store is used instead", "file", file, "err", err)
			k.damaged = append(k.damaged, id)
			continue
		}
		k.add(&entry{id: id, manifest: &m, saved: true})
	}
	return nil
}

// Enabled reports whether the keeper takes new manifests.
func (k *Keeper) Enabled() bool { return k.opt.Period > 0 }

// LastRemoval returns the time of the newest final manifest of a partition, or zero.
func (k *Keeper) LastRemoval() (last time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, e := range k.entries {
		if e.manifest.History == nil && e.manifest.Removed.After(last) {
			last = e.manifest.Removed
		}
	}
	return last
}

// LastExpiry returns when the period of the last removed replica ends, or zero if none is kept.
func (k *Keeper) LastExpiry() (last time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, e := range k.entries {
		if e.manifest.History == nil && e.manifest.Until.After(last) {
			last = e.manifest.Until
		}
	}
	return last
}

// RetainAll retains all uploads until release is called. The caller does so from before it builds
// a final manifest until [Keeper.Keep] has returned, because the manifest may name uploads that
// have tombstones already.
func (k *Keeper) RetainAll() (release func()) {
	count := func(by int) {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.describing += by
	}
	count(1)
	return func() {
		count(-1)
		k.opt.Queue.Reconsider()
	}
}

// keepFinal persists the final manifest of a replica, and then calls remove, whose result it returns. If
// the manifest cannot be persisted, the removal proceeds, because the broker would take the log
// directory offline otherwise. Sync then tries again.
func (k *Keeper) keepFinal(m *bucket.FinalManifest, remove func() error) error {
	k.moveToHistory(m)
	k.stamp(m, k.opt.Period)
	e := &entry{id: name{bucket.DeletedDir, bucket.NewFinalManifestID(m.Manifest.Path)}, manifest: m}
	saveErr := k.save(e.id, m)
	if err := remove(); err != nil {
		if saveErr == nil {
			_ = k.unlink(e.id) // a manifest without its rename is harmless
		}
		return err
	}
	e.saved = saveErr == nil
	if !e.saved {
		k.opt.Log.Error("cannot persist the manifest of a removed partition; retrying", "partition", m.Manifest.Path, "err", saveErr, alert.Event())
	}
	k.add(e)
	defer k.Wake()

	message := "the broker has removed a partition; its objects are kept in case the topic was deleted"
	if m.Manual {
		message = "files of a partition were removed, and not by the broker; its objects are kept"
	}
	k.opt.Log.Info(message, "partition", m.Manifest.Path, "segments", len(m.Manifest.Records), "until", m.Until)
	return nil
}

// RemovedManually returns the paths of the partitions that have a final manifest with
// [bucket.FinalManifest.Manual].
func (k *Keeper) RemovedManually() map[string]bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	paths := map[string]bool{}
	for _, e := range k.entries {
		if e.manifest.Manual {
			paths[e.manifest.Manifest.Path] = true
		}
	}
	return paths
}

// Replica identifies a partition without its topic's name.
type Replica struct{ TopicID, Number string }

// RemovedByBroker returns the paths of the other partitions that have a final manifest.
func (k *Keeper) RemovedByBroker() map[Replica]string {
	k.mu.Lock()
	defer k.mu.Unlock()
	paths := map[Replica]string{}
	for _, e := range k.entries {
		if m := e.manifest; m.History == nil && !m.Manual {
			number := fmt.Sprint(catalog.NumberOf(m.Manifest.Path))
			paths[Replica{kafka.TopicID(m.Manifest.Files[bucket.TopicFile]), number}] = m.Manifest.Path
		}
	}
	return paths
}

// stamp completes the manifest of a removal that happens now.
func (k *Keeper) stamp(m *bucket.FinalManifest, period time.Duration) {
	id := k.opt.Volume.Identity()
	m.Volume = id.ID
	m.Home = bucket.JoinKey(k.opt.Prefix, id.Name)
	m.Removed = k.opt.Clock.Latest().Round(0) // without the monotonic reading, as after a restart
	m.Until = m.Removed.Add(period)
	m.Manifest.Written = m.Removed
}

// C receives when Sync has a new manifest to upload, and after [Keeper.Wake].
func (k *Keeper) C() <-chan struct{} { return k.wake }

// Wake signals [Keeper.C] without blocking.
func (k *Keeper) Wake() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// Ping takes and releases the keeper's lock, for the liveness probe.
func (k *Keeper) Ping() {
	linux.PingLocks(&k.mu)
	k.removals.Ping()
}

// Encrypted returns the number and the size of the kept segments whose objects are encrypted.
func (k *Keeper) Encrypted() (segments, bytes int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.encrypted, k.encryptedBytes
}

// retains is the keeper's [deletion.Retainer].
func (k *Keeper) retains(rec marker.Marker) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.damaged) > 0 || k.keyMissing || k.describing > 0 || k.uploads[deletion.KeyOf(rec)] > 0
}

func (k *Keeper) list() []*entry {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Collect(maps.Values(k.entries))
}

func (k *Keeper) add(e *entry) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.entries[e.id] = e
	k.count(e.manifest, 1)
	if e.manifest.History == nil && !e.stored {
		k.unstored[e] = true
	}
}

// replace gives an entry another manifest, or removes the entry if m is nil.
func (k *Keeper) replace(e *entry, m *bucket.FinalManifest) {
	defer k.opt.Queue.Reconsider()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.count(e.manifest, -1)
	if m == nil {
		delete(k.entries, e.id)
		delete(k.unstored, e)
		return
	}
	e.manifest = m
	k.count(m, 1)
}

// count changes the counts of a manifest's uploads. The caller holds k.mu.
func (k *Keeper) count(m *bucket.FinalManifest, by int) {
	for _, rec := range m.Manifest.Records {
		key := deletion.KeyOf(rec)
		before := k.uploads[key]
		k.uploads[key] += by
		if k.uploads[key] == 0 {
			delete(k.uploads, key)
		}
		if remote.IsEncrypted(rec) && (before == 0 || before+by == 0) {
			k.encrypted += int64(by)
			k.encryptedBytes += int64(by) * rec.Size
		}
	}
}

func (k *Keeper) openDir(dir string) (int, error) {
	return linux.Open(k.opt.StateDir, dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
}

// save durably writes a manifest to the local disk.
func (k *Keeper) save(id name, m *bucket.FinalManifest) error {
	b, err := bucket.EncodeManifest(*m)
	if err != nil {
		return err
	}
	return k.opt.Step("keep:save", func() error {
		dir, err := durable.Mkdir(k.opt.StateDir, id.dir, 0o700)
		if err != nil {
			return err
		}
		defer unix.Close(dir)
		return durable.WriteFile(dir, id.id.String(), b, 0o600)
	})
}

// unlink durably removes a manifest from the local disk, if it is there.
func (k *Keeper) unlink(id name) error {
	return k.opt.Step("keep:unlink", func() error {
		dir, err := k.openDir(id.dir)
		if err == nil {
			defer unix.Close(dir)
			err = durable.Unlink(dir, id.id.String())
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}
