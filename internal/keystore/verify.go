package keystore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// checkIdentity reads the identity that the settings name, and checks that it opens the key objects,
// which are by key name. It ignores a damaged object. An error wraps codec.ErrKey.
func checkIdentity(ctx context.Context, s Settings, objects map[string][]byte) error {
	if !s.HasIdentity() {
		return ErrNeedsIdentity
	}
	ids, err := readIdentities(ctx, s)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(objects)) {
		if _, err := openKeyFile(name, objects[name], ids); errors.Is(err, errNotRecipient) {
			return cannotOpen(name, err, ids)
		}
	}
	return nil
}

// Verify checks that a new process could load the keys that the ring has in memory. It reads the
// identity again, sends no request, and does not change the ring. It returns nil if no key is loaded.
func (r *Ring) Verify(ctx context.Context) error {
	// A read of the identity file can hang in the kernel, so it has a goroutine that Close can abandon.
	ctx, cancel := context.WithTimeoutCause(ctx, identityTimeout+closeTimeout, errIdentityHangs)
	defer cancel()
	select {
	case r.verifying <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	result := make(chan error, 1)
	r.mu.Lock()
	s := r.settings
	objects := maps.Clone(r.opened)
	if len(objects) == 0 || r.life.Err() != nil {
		r.mu.Unlock()
		<-r.verifying
		return nil
	}
	r.runs.Go(func() {
		result <- checkIdentity(ctx, s, objects)
		<-r.verifying
	})
	r.mu.Unlock()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

var errIdentityHangs = errors.New("reading the identity does not finish")

// Rescued is the result of [Ring.Rescue].
type Rescued struct {
	Keys int // how many keys were rewritten
	// Lost has the writers whose identities are only in this ring's memory. They remain writers.
	Lost []string
	// Demoted has the writers whose identities this ring has never read. They can now only decrypt.
	Demoted []string
}

// Rescue makes the identity that the settings name now a writer of all keys, by means of the
// identities that have opened them earlier.
//
// A MAC covers the recipients, so a rewritten key loses the MACs that this ring cannot compute.
// Unlike Add, Rescue accepts that, because the ring may have the last copy of the keys.
func (r *Ring) Rescue(ctx context.Context) (result Rescued, err error) {
	r.mu.Lock()
	s := r.settings
	earlier := maps.Clone(r.openers)
	r.mu.Unlock()
	if len(earlier) == 0 {
		return result, errors.New("this daemon has opened no store key, so it has none to rescue")
	}
	if !s.HasIdentity() {
		return result, ErrNeedsIdentity
	}
	ids, err := readIdentities(ctx, s)
	if err != nil {
		return result, fmt.Errorf("%w; create the new identity with `tierfs keys new FILE`", err)
	}
	maps.Copy(earlier, ids)
	both := r.withIdentities(earlier)
	defer both.Close()
	noteWriters := func(v *version, _ []string) error {
		for _, writer := range v.writers() {
			if !earlier.has(writer) {
				result.Demoted = union(result.Demoted, writer)
			} else if !ids.has(writer) {
				result.Lost = union(result.Lost, writer)
			}
		}
		return nil
	}
	err = both.edit(ctx, true, func(_ Settings, list entries) (err error) {
		result.Keys, err = both.rewrite(ctx, list, noteWriters, func(have []string) []string {
			return union(have, ids.recipients()...)
		})
		return err
	})
	return result, err
}
