package keystore

import (
	"bytes"
	"context"
	"errors"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
)

func inBubble(t *testing.T, test func(t *testing.T, f fixture)) {
	synctest.Test(t, func(t *testing.T) { test(t, newFixture(t)) })
}

// Two mounts that both find no key each create one, and then agree.
func TestSimultaneousFirstMounts(t *testing.T) {
	inBubble(t, func(t *testing.T, f fixture) {
		s := using(t, newIdentity(t))
		f.store.SetHook(func(_ context.Context, op, _ string) error {
			if op == "put" {
				time.Sleep(time.Second)
			}
			return nil
		})
		a, b := f.mount(s, newDisk(t)), f.mount(s, newDisk(t))
		var both sync.WaitGroup
		for _, r := range []*Ring{a, b} {
			both.Go(func() { _, _ = r.Active(t.Context()) })
		}
		both.Wait()
		if f.active(a).Name() != f.active(b).Name() || len(f.store.Keys()) != 2 || len(a.Loaded()) != 2 {
			t.Errorf("the mounts use different keys, or one is lost: %q", f.store.Keys())
		}
	})
}

func TestMissingOrWrongKey(t *testing.T) {
	inBubble(t, func(t *testing.T, f fixture) {
		right, disk := using(t, newIdentity(t)), newDisk(t)
		_, err := f.command(right).Active(t.Context())
		failsWith(t, err, "no key yet")
		key := f.active(f.mount(right, disk))
		puts := f.store.Count("put")

		f.stopped(f.mount(using(t, newIdentity(t)), newDisk(t)), "not one of its recipients")
		f.stopped(f.mount(Settings{IdentityFile: right.IdentityFile + "x"}, newDisk(t)), "no such file")
		r := f.mount(Settings{}, disk)
		f.stopped(r, "has used encryption")
		r.Configure(right)
		if f.active(r).Name() != key.Name() || f.store.Count("put") != puts {
			t.Error("a key was written")
		}
		r.Configure(Settings{})
		f.stopped(r, "has used encryption")
		if _, err := r.Lookup(t.Context(), key.Name()); err != nil {
			t.Errorf("a loaded key no longer decrypts: %v", err)
		}
		for _, s := range []Settings{{DecryptOnly: true}, {DecryptOnly: true, IdentityFile: right.IdentityFile}} {
			r.Configure(s)
			if key, err := r.Active(t.Context()); key != nil || err != nil || r.MustEncrypt() {
				t.Errorf("decrypt_only does not turn encryption off: %v", err)
			}
		}

		plain := f.mount(Settings{}, newDisk(t))
		must(t, plain.Refresh(t.Context()))
		if key, err := plain.Active(t.Context()); key != nil || err != nil || plain.Status().Warning == "" {
			t.Errorf("a volume without an identity: %v, %+v", err, plain.Status())
		}
	})
}

// Anyone who knows a recipient and can write to the bucket can store a key that opens.
func TestKeyWithoutMACIsNeverActive(t *testing.T) {
	inBubble(t, func(t *testing.T, f fixture) {
		own, other := newIdentity(t), newIdentity(t)
		r := f.mount(using(t, own), newDisk(t))
		real := f.active(r)
		key, err := codec.NewKey()
		must(t, err)
		forged := &keyFile{key: key, generation: 9, revision: 1, recipients: union(nil, recipient(own), recipient(other))}
		forged.macs = map[string][]byte{recipient(own): forged.mac(other)}
		object, err := forged.seal()
		must(t, err)
		f.put(f.objectKey(key), object)
		if f.active(r).Name() != real.Name() {
			t.Fatal("the forged key is active")
		}
		must(t, f.command(using(t, own)).Rotate(t.Context()))
		if next := f.active(r); next.Name() == real.Name() || next.DigestKey != real.DigestKey || f.opens(using(t, other), next) {
			t.Error("the rotation did not continue from the authentic key")
		}
	})
}

func TestLocalCopy(t *testing.T) {
	inBubble(t, func(t *testing.T, f fixture) {
		s, disk := using(t, newIdentity(t)), newDisk(t)
		key := f.active(f.mount(s, disk))
		object, _ := f.store.Bytes(f.objectKey(key))

		f.store.SetHook(func(ctx context.Context, _, _ string) error {
			<-ctx.Done()
			return context.Cause(ctx)
		})
		r, began := f.mount(s, disk), time.Now()
		_, err := r.Lookup(t.Context(), key.Name())
		if err != nil || time.Since(began) > 0 || len(r.Loaded()) != 1 {
			t.Errorf("Lookup needed the store: %v", err)
		}
		if _, err := r.Active(t.Context()); !errors.Is(err, objstore.ErrTransient) || r.Status().Problem != nil {
			t.Errorf("an outage is reported as %v", err)
		}
		f.store.SetHook(nil)

		f.put(f.objectKey(key), object[:len(object)-1])
		f.stopped(r, "damaged")
		must(t, f.store.Delete(t.Context(), f.objectKey(key)))
		f.stopped(f.mount(using(t, newIdentity(t)), disk), "missing from the store")
		misplaced := f.mount(s, disk)
		misplaced.Maintain(Volume{Root: disk, Misplaced: func() bool { return true }})
		must(t, misplaced.Refresh(t.Context()))
		if len(f.store.Keys()) > 0 {
			t.Fatalf("wrote %q", f.store.Keys())
		}
		f.active(r)
		if got, _ := f.store.Bytes(f.objectKey(key)); !bytes.Equal(got, object) || len(f.store.Keys()) != 1 {
			t.Errorf("the key object was not restored: %q", f.store.Keys())
		}
	})
}

func TestLookupIsRateLimited(t *testing.T) {
	inBubble(t, func(t *testing.T, f fixture) {
		s := using(t, newIdentity(t))
		a, b := f.mount(s, newDisk(t)), f.mount(s, newDisk(t))
		f.active(a)
		f.active(b)
		must(t, a.Rotate(t.Context()))
		if _, err := b.Lookup(t.Context(), f.active(a).Name()); err != nil {
			t.Errorf("a key that was just created: %v", err)
		}
		lists, gets, unknown := f.store.Count("list"), f.store.Count("get"), recipient(newIdentity(t))
		for range 100 {
			_, err := b.Lookup(t.Context(), unknown)
			failsWith(t, err, "is missing from p/_keys/")
		}
		lists, gets = f.store.Count("list")-lists, f.store.Count("get")-gets
		if lists != 1 || gets != 0 {
			t.Errorf("%d LISTs and %d GETs", lists, gets)
		}
	})
}

// Run follows a rotation, and an identity file that is repaired, without a reload.
func TestRun(t *testing.T) {
	inBubble(t, func(t *testing.T, f fixture) {
		s := using(t, newIdentity(t))
		must(t, os.Rename(s.IdentityFile, s.IdentityFile+".away"))
		r := f.mount(s, newDisk(t))
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { r.Run(ctx) })
		time.Sleep(time.Hour)
		must(t, os.Rename(s.IdentityFile+".away", s.IdentityFile))
		time.Sleep(failingInterval + time.Second)
		first := r.Status()
		time.Sleep(time.Hour)
		must(t, f.command(s).Rotate(t.Context()))
		time.Sleep(maxInterval + time.Second)
		if second := r.Status(); first.Key == "" || second.Key == "" || first.Key == second.Key {
			t.Errorf("first %+v, then %+v", first, second)
		}
	})
}

func TestSharePrefix(t *testing.T) {
	inBubble(t, func(t *testing.T, f fixture) {
		s, other := using(t, newIdentity(t)), newIdentity(t)
		a, b, bAlone := fixture{t, f.store, "a", "s"}, fixture{t, f.store, "b", "s"}, fixture{t, f.store, "b", "b"}
		key, r := a.active(a.mount(s, newDisk(t))), b.mount(s, newDisk(t))
		if b.active(r).Name() != key.Name() || !bAlone.opens(s, key) {
			t.Fatalf("the volumes do not have the same key: %q", f.store.Keys())
		}
		_, err := a.command(s).Add(t.Context(), recipient(other))
		must(t, err)
		b.active(r)
		if !bAlone.opens(using(t, other), key) {
			t.Error("the copy under the other prefix is outdated")
		}
	})
}

// A volume that is moved to another prefix brings its keys only in its local copy.
func TestKeyIsStoredBeforeUseAtNewLocation(t *testing.T) {
	inBubble(t, func(t *testing.T, f fixture) {
		s, disk, moved := using(t, newIdentity(t)), newDisk(t), fixture{t, f.store, "new", "new"}
		f.active(f.mount(s, disk))
		r, misplaced := moved.mount(s, disk), true
		r.Maintain(Volume{Root: disk, Misplaced: func() bool { return misplaced }})
		must(t, r.Refresh(t.Context()))
		misplaced = false // take-ownership
		key, err := r.Active(t.Context())
		must(t, err)
		if !moved.opens(s, key) {
			t.Error("the active key is not in the store")
		}
	})
}
