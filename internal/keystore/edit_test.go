package keystore

import (
	"strings"
	"testing"
)

func errorOf(_ int, err error) error { return err }

// The steps of docs/reference/encryption.md replace an identity while a mount keeps its active key.
func TestReplaceIdentity(t *testing.T) {
	inBubble(t, func(t *testing.T, f fixture) {
		ctx, old, next := t.Context(), newIdentity(t), newIdentity(t)
		r, forgotten := f.mount(using(t, old), newDisk(t)), f.mount(using(t, old), newDisk(t))
		first := f.active(r)
		f.active(forgotten)
		r.Configure(using(t, old, next))
		f.active(r)
		must(t, errorOf(f.command(using(t, old, next)).Add(ctx, recipient(next))))
		f.active(forgotten)
		r.Configure(using(t, next))
		f.active(r)

		command := f.command(using(t, next))
		failsWith(t, errorOf(command.Add(ctx, recipient(newIdentity(t)))), recipient(old))
		failsWith(t, command.Rotate(ctx), recipient(old))
		failsWith(t, errorOf(command.Remove(ctx, recipient(next))), "identity in use")
		must(t, errorOf(command.Remove(ctx, recipient(old))))
		failsWith(t, errorOf(command.Remove(ctx, recipient(old))), "not a recipient")
		must(t, command.Rotate(ctx))
		second := f.active(r)
		if second.Name() == first.Name() || !f.opens(using(t, next), first) || f.opens(using(t, old), first) || f.opens(using(t, old), second) {
			t.Error("the old identity was not replaced")
		}
		f.stopped(forgotten, "not one of its recipients")
	})
}

// The steps of docs/reference/encryption.md lead from a recovery key to a new identity that can encrypt.
func TestLostIdentity(t *testing.T) {
	inBubble(t, func(t *testing.T, f fixture) {
		ctx, lost, recovery, next := t.Context(), newIdentity(t), newIdentity(t), newIdentity(t)
		s := using(t, lost)
		s.Recipients = []string{recipient(recovery)}
		first := f.active(f.mount(s, newDisk(t)))
		f.stopped(f.mount(using(t, recovery), newDisk(t)), "cannot encrypt")

		command := f.command(using(t, recovery))
		failsWith(t, command.Rotate(ctx), "tierfs keys remove "+recipient(lost))
		must(t, errorOf(command.Remove(ctx, recipient(lost))))
		must(t, errorOf(command.Add(ctx, recipient(next))))
		s.IdentityFile = using(t, next).IdentityFile
		must(t, f.command(s).Rotate(ctx))
		second := f.active(f.mount(s, newDisk(t)))
		if second.DigestKey == first.DigestKey || !f.opens(s, first) || !f.opens(using(t, recovery), second) {
			t.Error("the new identity or the recovery key lacks a key")
		}
	})
}

// Neither the settings nor an old version of a key object bring a removed recipient back.
func TestRemovedRecipientStaysRemoved(t *testing.T) {
	inBubble(t, func(t *testing.T, f fixture) {
		removed, s := newIdentity(t), using(t, newIdentity(t))
		s.Recipients = []string{recipient(removed)}
		r := f.mount(s, newDisk(t))
		first := f.active(r)
		before, _ := f.store.Bytes(f.objectKey(first))
		must(t, errorOf(f.command(s).Remove(t.Context(), recipient(removed))))
		f.active(r)
		f.put(f.objectKey(first), before)
		f.active(r)
		must(t, f.command(s).Rotate(t.Context()))
		if second := f.active(r); f.opens(using(t, removed), first) || f.opens(using(t, removed), second) || r.Status().Warning == "" {
			t.Errorf("the recipient is back, or the setting is ignored silently: %+v", r.Status())
		}
	})
}

// An attach of 0.10.0 has stored the keys of its source with generation 0.
func TestImportedKey(t *testing.T) {
	inBubble(t, func(t *testing.T, f fixture) {
		s, source := using(t, newIdentity(t)), fixture{t, f.store, "source", "source"}
		foreign, r := source.active(source.mount(s, newDisk(t))), f.mount(s, newDisk(t))
		own := f.active(r)
		key, err := r.Other(f.store, "source").Lookup(t.Context(), foreign.Name())
		must(t, err)
		imported := &keyFile{key: key, revision: 1, recipients: r.state.ids.recipients()}
		object, err := imported.seal()
		must(t, err)
		f.put(f.objectKey(key), object)
		infos, err := r.List(t.Context())
		if err != nil || len(infos) != 2 || infos[0].State != "imported" || !f.opens(s, foreign) || f.active(r).Name() != own.Name() {
			t.Errorf("got %+v, %v", infos, err)
		}
	})
}

// A mount that has the removed identity and another one still trusts its local copy of the key.
func TestRemovalWithoutMACIsNotUndone(t *testing.T) {
	inBubble(t, func(t *testing.T, f fixture) {
		removed, recovery := newIdentity(t), newIdentity(t)
		s := using(t, removed)
		s.Recipients = []string{recipient(recovery)}
		r := f.mount(s, newDisk(t))
		key := f.active(r)
		r.Configure(using(t, removed, recovery))
		must(t, errorOf(f.command(using(t, recovery)).Remove(t.Context(), recipient(removed))))
		must(t, r.Refresh(t.Context()))
		if f.opens(s, key) {
			t.Error("the mount has restored the removed recipient")
		}
	})
}

// An operator may add a recipient first, and append its identity to the identity file later.
func TestAddMakesRecipientAWriter(t *testing.T) {
	inBubble(t, func(t *testing.T, f fixture) {
		old, next := newIdentity(t), newIdentity(t)
		f.active(f.mount(using(t, old), newDisk(t)))
		must(t, errorOf(f.command(using(t, old)).Add(t.Context(), recipient(next))))
		for _, want := range []int{1, 0} {
			if n, err := f.command(using(t, old, next)).Add(t.Context(), recipient(next)); n != want || err != nil {
				t.Fatalf("rewrote %d keys instead of %d: %v", n, want, err)
			}
		}
		f.active(f.mount(using(t, next), newDisk(t)))
	})
}

// A volume that was not mounted during a removal has a copy with the removed recipient.
func TestRestoredKeyNamesItsRecipients(t *testing.T) {
	inBubble(t, func(t *testing.T, f fixture) {
		removed, s, disk := recipient(newIdentity(t)), using(t, newIdentity(t)), newDisk(t)
		s.Recipients = []string{removed}
		key := f.active(f.mount(s, disk))
		must(t, errorOf(f.command(s).Remove(t.Context(), removed)))
		must(t, f.store.Delete(t.Context(), f.objectKey(key)))
		r := f.mount(s, disk)
		for range 2 {
			f.active(r)
			if !strings.Contains(r.Status().Warning, removed) || !strings.Contains(r.Status().Warning, "keys list") {
				t.Errorf("got %+v", r.Status())
			}
		}
		r.Configure(s)
		f.active(r)
		if r.Status().Warning != "" {
			t.Errorf("after a reload: %+v", r.Status())
		}
	})
}
