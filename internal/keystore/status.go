package keystore

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"
)

// Keyless returns why the ring can decrypt nothing, or nil if it has a key.
func (r *Ring) Keyless(ctx context.Context) error {
	if len(r.Loaded()) > 0 {
		return nil
	}
	r.mu.Lock()
	hasIdentity := r.settings.HasIdentity()
	r.mu.Unlock()
	if !hasIdentity {
		return ErrNeedsIdentity
	}
	err := r.Refresh(ctx)
	if len(r.Loaded()) > 0 {
		return nil
	}
	return cmp.Or(r.Status().Problem, err, errNoKey)
}

// Names returns the sorted names of the keys that are loaded or in the volume's local copy.
func (r *Ring) Names() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return union(r.copied, slices.Collect(maps.Keys(r.keys))...)
}

// Status describes the encryption of a volume.
type Status struct {
	Encrypts      bool   // see [Ring.MustEncrypt]
	DecryptOnly   bool   // as in the settings
	Key           string // the name of the active key, or ""
	NoRecoveryKey bool   // only one identity opens the active key
	Identities    string // the recipients of the identities in use, separated by commas
	Problem       error  // a missing or wrong key
	Since         time.Time
	Warning       string // one line, with the fix
}

// Status returns the result of the last refresh.
func (r *Ring) Status() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := Status{Encrypts: r.mustEncrypt(), DecryptOnly: r.settings.DecryptOnly, Problem: r.problem(), Since: r.state.since, Warning: r.state.warning}
	s.Identities = strings.Join(r.state.ids.recipients(), ", ")
	if s.Encrypts && s.Problem == nil && r.state.active != nil {
		s.Key = r.state.active.Name()
		s.NoRecoveryKey = r.state.recipients == 1
	}
	return s
}

// AwaitIdentity returns when the identity has been read and applied to the local copy of the keys,
// or when ctx ends. The result is the error in reading the identity.
func (r *Ring) AwaitIdentity(ctx context.Context) (err error) {
	ok, failed := r.await(ctx, func() bool {
		if r.state.identified && r.state.ids == nil {
			err = r.state.problem
		}
		return r.state.identified || !r.settings.HasIdentity()
	})
	if !ok {
		return failed
	}
	return err
}
