package keystore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/codec"
)

// Active implements [codec.Keys]. It sends requests only until the key or a problem is known.
func (r *Ring) Active(ctx context.Context) (key *codec.Key, err error) {
	isChecked := r.plainCheck()
	decided := func() bool {
		key = nil
		err = nil
		if !r.mustEncrypt() {
			return isChecked()
		}
		if err = r.problem(); err == nil {
			key = r.state.active
		}
		return key != nil || err != nil
	}
	if ok, failed := r.await(ctx, decided); !ok {
		return nil, cmp.Or(failed, errNoKey)
	}
	return key, err
}

const (
	// missLifetime is how long Lookup fails without a request for a key that it has not found.
	missLifetime = 10 * time.Second
	maxMisses    = 1000
)

// miss is a key that a refresh has not found.
type miss struct {
	at  time.Time
	err error
}

// Lookup implements [codec.Keys].
func (r *Ring) Lookup(ctx context.Context, name string) (key *codec.Key, err error) {
	decided := func() bool {
		key = r.keys[name]
		switch {
		case key != nil:
		case !r.settings.HasIdentity():
			err = fmt.Errorf("%w: the data is encrypted, but the settings name no identity; "+
				"set encryption.identity_file (--encryption-identity-file) or encryption.identity_command", codec.ErrKey)
		case time.Since(r.missed[name].at) < missLifetime:
			err = r.missed[name].err
		}
		return key != nil || err != nil
	}
	if ok, failed := r.await(ctx, decided); ok {
		return key, err
	} else if failed != nil {
		return nil, failed
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch reason := r.state.unreadable[name]; {
	case r.state.ids == nil && r.state.problem != nil:
		err = r.state.problem
	case reason != nil:
		err = cannotOpen(name, reason, r.state.ids)
	default:
		err = fmt.Errorf("%w: the data is encrypted with the store key %s, which is missing from %s; restore that object, "+
			"or mount a volume that has a copy of it", codec.ErrKey, name, r.bucket.dirs[len(r.bucket.dirs)-1])
	}
	if len(r.missed) >= maxMisses {
		clear(r.missed)
	}
	r.missed[name] = miss{time.Now(), err}
	return nil, err
}

// Loaded implements [codec.Keys].
func (r *Ring) Loaded() []*codec.Key {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clip(r.loaded)
}
