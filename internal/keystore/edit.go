package keystore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/codec"
)

// Info describes a store key. It is the JSON output of `tierfs keys`.
type Info struct {
	Name string `json:"name"`
	// State is "active", "retired" (replaced by a rotation), "decrypt_only" (without a MAC of the
	// identity), "imported" (by an attach of 0.10.0 or earlier) or "unreadable".
	State      string    `json:"state"`
	Generation uint64    `json:"generation,omitempty"`
	Created    time.Time `json:"created,omitzero"`
	Recipients []string  `json:"recipients,omitempty"`
	// Writers are the recipients for which the key has a MAC.
	Writers []string `json:"writers,omitempty"`
	Error   string   `json:"error,omitempty"` // why the key is unreadable
}

// ErrNeedsIdentity means that a key is needed, and that the settings name no identity.
var ErrNeedsIdentity = fmt.Errorf("%w: the settings name no identity; "+
	"set encryption.identity_file (--encryption-identity-file) or encryption.identity_command", codec.ErrKey)

// edit calls do with the current keys of the store, and then reads them again if reload is set.
func (r *Ring) edit(ctx context.Context, reload bool, do func(s Settings, list entries) error) error {
	return r.exclusively(ctx, func() error {
		r.mu.Lock()
		s := r.settings
		r.mu.Unlock()
		if !s.HasIdentity() {
			return ErrNeedsIdentity
		}
		list, err := r.load(ctx)
		if err = cmp.Or(err, r.idsErr); err != nil {
			return err
		}
		if err := do(s, list); err != nil || !reload {
			return err
		}
		_, err = r.load(ctx)
		return err
	})
}

// List returns the keys of the store, oldest first.
func (r *Ring) List(ctx context.Context) (infos []Info, err error) {
	err = r.edit(ctx, false, func(_ Settings, list entries) error {
		newest := list.newest()
		for _, e := range list {
			infos = append(infos, e.info(e == newest))
		}
		return nil
	})
	slices.SortStableFunc(infos, func(a, b Info) int { return cmp.Compare(a.Generation, b.Generation) })
	return infos, err
}

// RecoveryNote returns advice if only one identity opens the active key, and otherwise "".
func RecoveryNote(keys []Info) string {
	if !slices.ContainsFunc(keys, func(k Info) bool { return k.State == "active" && len(k.Recipients) == 1 }) {
		return ""
	}
	return "the active key has no recovery key, so the data is lost with its only identity; " +
		"add one with `tierfs keys new FILE` and `tierfs keys add RECIPIENT --from STORE`"
}

func (e *entry) info(active bool) Info {
	if e.err != nil {
		return Info{Name: e.name, State: "unreadable", Error: e.err.Error()}
	}
	v := e.best
	info := Info{Name: e.name, State: "decrypt_only", Generation: v.generation, Created: v.created, Recipients: v.recipients, Writers: v.writers()}
	switch {
	case active:
		info.State = "active"
	case v.trusted:
		info.State = "retired"
	case v.generation == 0:
		info.State = "imported"
	}
	return info
}

// Add gives further recipients access to all keys. It returns the number of rewritten keys.
func (r *Ring) Add(ctx context.Context, recipients ...string) (rewritten int, err error) {
	err = r.edit(ctx, true, func(_ Settings, list entries) error {
		rewritten, err = r.rewrite(ctx, list, r.checkWriters, func(have []string) []string {
			return union(have, recipients...)
		})
		return err
	})
	return rewritten, err
}

// Remove takes recipients off all keys. It returns the number of rewritten keys. It refuses to
// remove a recipient of the ring's own identity, so one recipient always remains.
func (r *Ring) Remove(ctx context.Context, recipients ...string) (rewritten int, err error) {
	err = r.edit(ctx, true, func(_ Settings, list entries) error {
		if i := slices.IndexFunc(recipients, r.ids.has); i >= 0 {
			return fmt.Errorf("%s is the recipient of the identity in use; run the command with an identity that stays", recipients[i])
		}
		if err := r.checkOpens(list); err != nil {
			return err
		}
		for _, recipient := range recipients {
			if !slices.ContainsFunc(list, func(e *entry) bool { return e.hasRecipient(recipient) }) {
				return fmt.Errorf("%s is not a recipient of any key; `tierfs keys list --from STORE` shows the recipients", recipient)
			}
		}
		rewritten, err = r.rewrite(ctx, list, r.checkWriters, func(have []string) []string {
			return slices.DeleteFunc(slices.Clone(have), func(r string) bool { return slices.Contains(recipients, r) })
		})
		return err
	})
	return rewritten, err
}

func (e *entry) hasRecipient(recipient string) bool {
	for _, v := range e.stored {
		if v != nil && slices.Contains(v.recipients, recipient) {
			return true
		}
	}
	return false
}

// checkOpens fails unless the identity opens at least one key.
func (r *Ring) checkOpens(list entries) error {
	if len(list) == 0 {
		return errNoKey
	}
	if !slices.ContainsFunc(list, func(e *entry) bool { return e.err == nil }) {
		return cannotOpen(list[0].name, list[0].err, r.ids)
	}
	return nil
}

// rewrite changes the recipients of every key that opens. A key's own list is safe to use even
// without a MAC, because its author knew the key. Such a key does not gain a MAC. check can
// refuse the change of a key before anything is written.
func (r *Ring) rewrite(ctx context.Context, list entries, check func(v *version, recipients []string) error,
	change func(have []string) []string,
) (rewritten int, err error) {
	if err := r.checkOpens(list); err != nil {
		return 0, err
	}
	var files []*keyFile
	var skipped error
	for _, e := range list {
		if e.err != nil {
			skipped = fmt.Errorf("not all keys were changed: %w", cannotOpen(e.name, e.err, r.ids))
			continue
		}
		f := *e.best.keyFile
		f.revision, f.recipients, f.macs = f.revision+1, change(f.recipients), nil
		if e.best.trusted {
			f.authenticate(r.ids)
		}
		addsWriter := len(union(e.best.writers(), f.writers()...)) > len(e.best.macs)
		if slices.Equal(f.recipients, e.best.recipients) && !addsWriter {
			if _, err := r.bucket.repair(ctx, e); err != nil { // finishes an interrupted command
				return 0, err
			}
			continue
		}
		if err := check(e.best, f.recipients); err != nil {
			return 0, err
		}
		files = append(files, &f)
	}
	for i, f := range files {
		if err := r.write(ctx, f); err != nil {
			return i, fmt.Errorf("%w; run the command again", err)
		}
	}
	return len(files), skipped
}

// checkWriters fails if a key for these recipients would lack the MAC of one that v has. The mounts
// with that identity could not use such a key.
func (r *Ring) checkWriters(v *version, recipients []string) error {
	absent := slices.DeleteFunc(v.writers(), func(w string) bool {
		return r.ids.has(w) || !slices.Contains(recipients, w)
	})
	if len(absent) == 0 {
		return nil
	}
	return fmt.Errorf("the store key %s is also in use with the identity of %s, whose mounts could not encrypt after this change; "+
		"add that identity to the identity file, or if it is lost or retired, run `tierfs keys remove %[2]s --from STORE`", v.key.Name(), strings.Join(absent, " "))
}

// Rotate creates the key for new objects, with the recipients of the previous one.
//
// If no key has a MAC of the identity, nothing is inherited, and the recipients are those of the
// settings. That requires the removal of the earlier writers.
func (r *Ring) Rotate(ctx context.Context) error {
	return r.edit(ctx, true, func(s Settings, list entries) error {
		if err := r.checkOpens(list); err != nil {
			return err
		}
		if e := list.newest(); e != nil {
			if err := r.checkWriters(e.best, e.best.recipients); err != nil {
				return err
			}
			_, err := r.create(ctx, e.best.key, e.best.generation+1, e.best.recipients)
			return err
		}
		var generation uint64
		for _, e := range list {
			if e.err != nil {
				return cannotOpen(e.name, e.err, r.ids)
			}
			if err := r.checkWriters(e.best, e.best.recipients); err != nil {
				return err
			}
			generation = max(generation, e.best.generation)
		}
		_, err := r.create(ctx, nil, generation+1, union(s.Recipients, r.ids.recipients()...))
		return err
	})
}
