package keystore

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/clock"
)

// Volume is a mounted volume for which a ring maintains the keys.
type Volume struct {
	Root int // descriptor of the backing directory
	// Misplaced reports whether the volume belongs in another store or prefix. The ring then writes
	// nothing to the store.
	Misplaced func() bool
	// Identity returns the volume's name and id, and the id of its Kafka cluster or "". It may wait for the disk.
	Identity func() (name, id, cluster string)
}

// ReadCopy reads the local copy of the key objects from a backing directory. It must precede the
// first use of the ring. A volume that has a copy has used encryption.
func (r *Ring) ReadCopy(ctx context.Context, root int) error {
	return r.exclusively(ctx, func() error {
		objects, err := backing.ReadKeyObjects(root)
		for name, object := range objects {
			if codec.IsRecipient(name) {
				r.known[name], r.saved[name] = object, object
			}
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.used = len(r.known) > 0
		r.copied = slices.Collect(maps.Keys(r.known))
		return err
	})
}

// WriteCopy saves the loaded keys as the local copy of a backing directory.
func WriteCopy(ctx context.Context, keys codec.Keys, root int) error {
	r, ok := keys.(*Ring)
	if !ok {
		return nil
	}
	return r.exclusively(ctx, func() error { return r.writeCopy(root) })
}

func (r *Ring) writeCopy(root int) (err error) {
	for name, object := range r.known {
		if bytes.Equal(object, r.saved[name]) {
			continue
		}
		if failed := backing.WriteKeyObject(root, name, object); failed != nil {
			err = errors.Join(err, failed)
		} else {
			r.saved[name] = object
		}
	}
	return err
}

// Maintain allows the ring to create the first key, to repair key objects, and to keep the volume's
// local copy up to date.
func (r *Ring) Maintain(v Volume) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.volume = &v
	r.state.active = nil // the key must be in the local copy before it is used
}

// maintain is the part of a refresh that writes. It returns the keys that the store has afterwards.
func (r *Ring) maintain(ctx context.Context, v *Volume, s Settings, list entries) (_ entries, err error) {
	if v.Misplaced() {
		return list, nil
	}
	if !s.DecryptOnly && list.lacksOwnKey() {
		f, err := r.create(ctx, nil, 1, union(s.Recipients, r.ids.recipients()...))
		if err != nil {
			return nil, err
		}
		r.log.Info("created the first encryption key of the store", "key", f.key.Name(), "recipients", f.recipients)
		if list, err = r.scan(ctx); err != nil { // another mount may have created one too
			return nil, err
		}
	}
	r.mu.Lock()
	r.used = r.used || len(r.known) > 0
	r.mu.Unlock()
	if err := r.writeCopy(v.Root); err != nil {
		r.log.Warn("cannot save the local copy of the encryption keys; tierfs retries", "err", err)
	}
	for _, e := range list {
		missing := len(e.stored) == 0
		written, err := r.bucket.repair(ctx, e)
		if len(written) > 0 && missing {
			r.log.Warn("a key object was missing from the store; restored it from the local copy", "objects", written)
			r.restored = union(r.restored, e.best.recipients...)
		} else if len(written) > 0 {
			r.log.Info("updated a missing or outdated copy of a key object", "objects", written)
		}
		if err != nil {
			return nil, err
		}
	}
	return list, nil
}

// create stores a new key. It inherits the digest key of previous, which may be nil.
func (r *Ring) create(ctx context.Context, previous *codec.Key, generation uint64, recipients []string) (*keyFile, error) {
	key, err := codec.NewKey()
	if err != nil {
		return nil, err
	}
	if previous != nil {
		key.DigestKey = previous.DigestKey
	}
	f := &keyFile{key: key, generation: generation, revision: 1, created: time.Now(), recipients: recipients}
	f.authenticate(r.ids)
	return f, r.write(ctx, f)
}

func (r *Ring) write(ctx context.Context, f *keyFile) error {
	object, err := r.bucket.write(ctx, f)
	if err == nil {
		r.known[f.key.Name()] = object
	}
	return err
}

// The time between two refreshes doubles from minInterval, so that mounts that have each created a
// first key soon agree on one.
const (
	minInterval     = 5 * time.Second
	failingInterval = 30 * time.Second // the maximum while a key is missing or a request fails
	maxInterval     = 5 * time.Minute
	plainInterval   = time.Hour // without an identity
)

// Run refreshes the keys periodically, and logs each change of the status, until ctx ends.
func (r *Ring) Run(ctx context.Context) {
	var logged Status
	timer := time.NewTimer(0)
	defer timer.Stop()
	for interval, seen := minInterval, 0; ; {
		r.mu.Lock()
		changed := r.changed
		epoch := r.epoch
		hasIdentity := r.settings.HasIdentity()
		r.mu.Unlock()
		if seen != 0 && epoch != seen {
			interval = minInterval
			timer.Reset(interval)
		}
		seen = epoch
		logged = r.logChange(logged)
		select {
		case <-ctx.Done():
			return
		case <-changed:
			continue
		case <-timer.C:
		}
		err := r.Refresh(ctx)
		if err != nil && ctx.Err() == nil && hasIdentity && interval == minInterval {
			r.log.Warn("cannot read or write the encryption keys in the store; tierfs retries", "err", err)
		}
		switch {
		case !hasIdentity:
			interval = plainInterval
		case err != nil || r.Status().Problem != nil:
			interval = min(interval, failingInterval)
		}
		timer.Reset(interval)
		interval = clock.Backoff(interval, maxInterval, 1)
	}
}

func (r *Ring) logChange(before Status) Status {
	s := r.Status()
	if s.Problem != nil && (before.Problem == nil || before.Problem.Error() != s.Problem.Error()) {
		if s.Encrypts {
			r.log.Error("uploads and evictions are stopped until the encryption key is fixed", "err", s.Problem)
		} else {
			r.log.Error("encrypted objects cannot be read until the encryption key is fixed", "err", s.Problem)
		}
	}
	if s.Key != "" && s.Key != before.Key {
		r.log.Info("new objects are encrypted", "key", s.Key)
	}
	if s.Warning != "" && s.Warning != before.Warning {
		r.log.Warn("the encryption settings need attention", "warning", s.Warning)
	}
	return s
}
