package keystore

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/codec"
)

// loader is the state that a ring keeps from one refresh to the next.
type loader struct {
	began time.Time // of the last refresh

	ids      identities
	idsErr   error
	idsEpoch int // of the settings from which ids were read
	idsRead  time.Time

	known map[string][]byte // the best object of each key, by name
	saved map[string][]byte // the objects in the volume's local copy, by name

	// restored has the recipients of the key objects that were restored from the local copy since the
	// last reload.
	restored []string
}

// identityRetry is the minimum time between two reads of an identity that does not work.
const identityRetry = 5 * time.Second

// load reads the identity if necessary, and then the keys. It returns the error of a request, and
// records a missing or wrong key in the state. The caller has the turn.
func (r *Ring) load(ctx context.Context) (entries, error) {
	r.mu.Lock()
	s := r.settings
	epoch := r.epoch
	volume := r.volume
	failing := r.state.problem != nil
	r.mu.Unlock()
	if !s.HasIdentity() {
		return nil, r.checkPlainUploads(ctx, s, epoch, volume)
	}
	if epoch != r.idsEpoch {
		r.restored = nil
	}
	retryDue := failing && time.Since(r.idsRead) >= identityRetry
	if epoch != r.idsEpoch || retryDue {
		ids, err := readIdentities(ctx, s)
		if r.life.Err() != nil {
			return nil, r.life.Err()
		}
		r.ids = ids
		r.idsErr = err
		r.idsEpoch = epoch
		r.idsRead = time.Now()
		clear(r.bucket.cache)
	}
	r.applyIdentity(epoch)
	if r.idsErr != nil {
		return nil, nil
	}
	list, err := r.scan(ctx)
	if err == nil && volume != nil {
		list, err = r.maintain(ctx, volume, s, list)
	}
	if err != nil {
		return nil, err
	}
	r.decide(epoch, volume, s, list)
	return list, nil
}

// applyIdentity opens the known key objects, so that reads need not wait for the store.
func (r *Ring) applyIdentity(epoch int) {
	trusted := map[string]bool{}
	for name, object := range r.known {
		if v, err := openVersion(name, object, r.ids); err == nil {
			r.remember(v)
			trusted[name] = v.trusted
		}
	}
	r.update(epoch, func(s *state) {
		if s.identified && s.ids == nil { // the problem was the identity itself
			s.problem = nil
		}
		s.identified = true
		s.ids = r.ids
		s.problem = cmp.Or(r.idsErr, s.problem)
		if s.active != nil && !trusted[s.active.Name()] {
			s.active = nil
		}
	})
}

// scan reads the keys in the store, and makes them available for decryption.
func (r *Ring) scan(ctx context.Context) (entries, error) {
	list, err := r.bucket.scan(ctx, r.ids, r.known)
	for _, e := range list {
		if e.best != nil {
			r.known[e.name] = e.best.object
			r.remember(e.best)
		}
	}
	return list, err
}

// remember makes a key available that r.ids have opened. The caller has the turn.
func (r *Ring) remember(v *version) {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := v.key
	r.opened[key.Name()] = v.object
	maps.Copy(r.openers, r.ids)
	if have := r.keys[key.Name()]; have == nil || have.DigestKey != key.DigestKey {
		r.keys[key.Name()] = key
		r.loaded = append(r.loaded, key)
		r.notify()
	}
}

// update changes the state, unless the settings have been replaced since the refresh began.
func (r *Ring) update(epoch int, change func(s *state)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if epoch != r.epoch {
		return
	}
	change(&r.state)
	if r.state.problem == nil {
		r.state.since = time.Time{}
	} else if r.state.since.IsZero() {
		r.state.since = time.Now()
	}
	r.notify()
}

// decide chooses the active key.
func (r *Ring) decide(epoch int, volume *Volume, settings Settings, list entries) {
	active, problem := choose(list, r.ids, settings.DecryptOnly)
	r.update(epoch, func(s *state) {
		s.active = nil
		s.problem = problem
		s.warning = ""
		s.unreadable = map[string]error{}
		for _, e := range list {
			if e.err != nil {
				s.unreadable[e.name] = e.err
				s.warning = fmt.Sprintf("the store key %s cannot be opened: %v; see `tierfs keys list --from STORE`", e.name, e.err)
			}
		}
		if problem != nil {
			s.warning = ""
		}
		s.warning = cmp.Or(restoredWarning(r.restored), s.warning)
		// The key must be in the store, and a refresh that began before Maintain has saved no local copy.
		if active == nil || len(active.stored) == 0 || volume != r.volume {
			return
		}
		s.active = r.keys[active.name]
		s.recipients = len(active.best.recipients)
		for _, recipient := range settings.Recipients {
			if !slices.Contains(active.best.recipients, recipient) && r.restored == nil {
				s.warning = fmt.Sprintf("encryption.recipients lists %s, which cannot open the store's keys; "+
					"run `tierfs keys add %[1]s --from STORE`, or remove it from the setting", recipient)
			}
		}
	})
}

// restoredWarning returns "" if there are no recipients.
func restoredWarning(recipients []string) string {
	if len(recipients) == 0 {
		return ""
	}
	return "missing key objects were restored from this volume's copy, with the recipients " + strings.Join(recipients, ", ") +
		"; check `tierfs keys list --from STORE`, because a recipient that was removed since the copy was made is back"
}

// choose returns the key for new objects, or why the identity is the wrong one. It returns neither
// if the store has no key yet.
func choose(list entries, ids identities, decryptOnly bool) (*entry, error) {
	newest := list.newest()
	switch {
	case newest != nil && newest.err != nil: // only another copy opens
		return nil, cannotOpen(newest.name, newest.err, ids)
	case newest != nil:
		return newest, nil
	case list.lacksOwnKey():
		return nil, nil
	case !slices.ContainsFunc(list, func(e *entry) bool { return e.best != nil }):
		return nil, cannotOpen(list[0].name, list[0].err, ids)
	case decryptOnly:
		return nil, nil
	}
	return nil, errUntrusted
}

var errUntrusted = fmt.Errorf("%w: the identity can decrypt, but it cannot encrypt, because it is not a writer of any store key; "+
	"use the identity that created the keys, or see docs/reference/encryption.md#a-lost-identity", codec.ErrKey)

func cannotOpen(name string, reason error, ids identities) error {
	return fmt.Errorf("%w: the identity of %s cannot open the store key %s: %v",
		codec.ErrKey, strings.Join(ids.recipients(), ", "), name, reason)
}
