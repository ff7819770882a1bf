package backing

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/marker"
)

// Lock order: Registry.changing, then any lock of the volume, then Registry.mu, which is a leaf.

// ErrQuarantined reports that the location of a segment's data is unknown.
var ErrQuarantined = errors.New("segment is quarantined: its marker is missing or invalid")

// StepFunc runs do as the durable step with the given crash-point name. It may run do again after
// ENOSPC, so do must be repeatable.
type StepFunc func(name string, do func() error) error

// Registry maps each incarnation of a mounted volume to the location of its objects. It caches
// .tierfs/partitions, and makes every change durable before readers see it. All methods may be
// called concurrently.
type Registry struct {
	dir  int
	step StepFunc

	changing sync.Mutex // see Lock; held across disk I/O

	mu      sync.RWMutex // guards entries
	entries map[marker.Incarnation]bucket.Registration
}

// LoadRegistry reads the registry from dir, a descriptor of .tierfs/partitions that the caller
// keeps open. It logs and skips unreadable entries, so that they affect only their own partitions.
func LoadRegistry(dir int, step StepFunc, log *slog.Logger) (*Registry, error) {
	names, err := linux.Names(dir)
	if err != nil {
		return nil, err
	}
	r := &Registry{dir: dir, step: step, entries: map[marker.Incarnation]bucket.Registration{}}
	for _, name := range names {
		file := StateDir + "/" + PartitionsDir + "/" + name
		inc, err := marker.ParseIncarnation(name)
		if err != nil {
			log.Warn("unexpected file in the partition registry", "file", file)
			continue
		}
		var entry registryFile
		err = ReadJSON(dir, name, &entry)
		if err == nil {
			err = entry.check(name)
		}
		if err != nil {
			log.Error("cannot read a partition registry entry; the partition's evicted segments are quarantined until `tierfs check --repair` has rebuilt it",
				"file", file, "err", err)
			continue
		}
		r.entries[inc] = entry.Registration
	}
	return r, nil
}

// Lock serializes changes that depend on earlier reads; it does not block readers. A caller holds
// it while it decides that an entry is unused and removes the entry, while it rewrites an entry
// that must not be removed in between, or while it adds a use of an otherwise unused entry. The
// other methods do not take this lock.
func (r *Registry) Lock() { r.changing.Lock() }

// Unlock releases the lock of [Registry.Lock].
func (r *Registry) Unlock() { r.changing.Unlock() }

// Ping acquires and releases the lock of the entries, for the liveness probe.
func (r *Registry) Ping() { linux.PingLocks(r.mu.RLocker()) }

// Get returns the entry of an incarnation, and whether it exists.
func (r *Registry) Get(inc marker.Incarnation) (bucket.Registration, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	reg, ok := r.entries[inc]
	return reg, ok
}

// Lookup returns the entry for a marker's incarnation, or fails with [ErrQuarantined].
func (r *Registry) Lookup(rec marker.Marker) (bucket.Registration, error) {
	reg, ok := r.Get(rec.Incarnation)
	if !ok {
		return reg, fmt.Errorf("%w: incarnation %s is not in the registry", ErrQuarantined, rec.Incarnation)
	}
	return reg, nil
}

// Key returns the key of a marker's object with the given suffix, such as [LogSuffix]. It fails
// like [Registry.Lookup].
func (r *Registry) Key(rec marker.Marker, suffix string) (string, error) {
	reg, err := r.Lookup(rec)
	if err != nil {
		return "", err
	}
	return reg.Key(rec, suffix), nil
}

// All returns a copy of all entries.
func (r *Registry) All() map[marker.Incarnation]bucket.Registration {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return maps.Clone(r.entries)
}

// Len returns the number of entries.
func (r *Registry) Len() int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return len(r.entries)
}

// HasFiles reports whether the directory has any file, including unreadable entries.
func (r *Registry) HasFiles() (bool, error) {
	names, err := linux.Names(r.dir)
	return len(names) > 0, err
}

// Create adds an entry as the named step. It fails with EEXIST if the entry's file exists, even if
// the file is unreadable.
func (r *Registry) Create(step string, inc marker.Incarnation, reg bucket.Registration) error {
	return r.write(step, CreateJSON, inc, reg)
}

// Put adds or replaces an entry as the named step.
func (r *Registry) Put(step string, inc marker.Incarnation, reg bucket.Registration) error {
	return r.write(step, WriteJSON, inc, reg)
}

func (r *Registry) write(step string, put func(int, string, any) error, inc marker.Incarnation, reg bucket.Registration) error {
	if err := r.step(step, func() error { return put(r.dir, inc.String(), newRegistryFile(reg)) }); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.entries[inc] = reg
	return nil
}

// Remove deletes an entry as the named step. The caller holds [Registry.Lock].
func (r *Registry) Remove(step string, inc marker.Incarnation) error {
	if err := r.step(step, func() error { return durable.Unlink(r.dir, inc.String()) }); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.entries, inc)
	return nil
}

// Clear deletes all entries, including unreadable ones, as the named step. The caller has stopped
// all other changes.
func (r *Registry) Clear(step string) error {
	names, err := linux.Names(r.dir)
	if err != nil {
		return err
	}
	err = r.step(step, func() error {
		for _, name := range names {
			if err := linux.Unlink(r.dir, name, 0); err != nil && !errors.Is(err, unix.ENOENT) {
				return err
			}
		}
		return durable.SyncDir(r.dir)
	})
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.entries)
	return nil
}
