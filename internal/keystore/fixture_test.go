package keystore

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newIdentity(t testing.TB) *age.X25519Identity {
	id, err := codec.NewIdentity()
	must(t, err)
	return id
}

func recipient(id *age.X25519Identity) string { return id.Recipient().String() }

// using returns settings with a file that has the identities.
func using(t *testing.T, ids ...*age.X25519Identity) Settings {
	var text string
	for _, id := range ids {
		text += id.String() + "\n"
	}
	file := filepath.Join(t.TempDir(), "identity")
	must(t, os.WriteFile(file, []byte(text), 0o600))
	return Settings{IdentityFile: file}
}

// newDisk returns the descriptor of a backing directory.
func newDisk(t *testing.T) int {
	dir := t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, backing.StateDir), 0o700))
	f, err := os.Open(dir)
	must(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return int(f.Fd())
}

type fixture struct {
	t                   *testing.T
	store               *sim.Store
	prefix, sharePrefix string
}

func newFixture(t *testing.T) fixture { return fixture{t, sim.New(sim.Options{}), "p", "p"} }

// command returns a ring as a command without a mount has it.
func (f fixture) command(s Settings) *Ring {
	r := New(Options{Store: f.store, Prefix: f.prefix, SharePrefix: f.sharePrefix, Settings: s})
	f.t.Cleanup(func() { _ = r.Close() })
	return r
}

// mount returns a ring as a mount has it.
func (f fixture) mount(s Settings, disk int) *Ring {
	r := f.command(s)
	must(f.t, r.ReadCopy(f.t.Context(), disk))
	r.Maintain(Volume{Root: disk, Misplaced: func() bool { return false }, Identity: func() (_, _, _ string) { return "", "", "" }})
	return r
}

// active refreshes a ring, and returns its active key.
func (f fixture) active(r *Ring) *codec.Key {
	f.t.Helper()
	must(f.t, r.Refresh(f.t.Context()))
	key, err := r.Active(f.t.Context())
	if key == nil || err != nil {
		f.t.Fatalf("no active key: %v", err)
	}
	return key
}

// stopped checks that a ring reports a missing or wrong key, and allows no upload.
func (f fixture) stopped(r *Ring, reason string) {
	f.t.Helper()
	must(f.t, r.Refresh(f.t.Context()))
	key, err := r.Active(f.t.Context())
	if key != nil || !errors.Is(err, codec.ErrKey) || !strings.Contains(err.Error(), reason) || r.Status().Problem == nil || !r.MustEncrypt() {
		f.t.Fatalf("Active returned a key: %t, and %v; want a key error with %q", key != nil, err, reason)
	}
}

func (f fixture) opens(s Settings, key *codec.Key) bool {
	f.t.Helper()
	got, err := f.command(s).Lookup(f.t.Context(), key.Name())
	if err != nil && !errors.Is(err, codec.ErrKey) {
		f.t.Fatal(err)
	}
	return err == nil && got.Identity.String() == key.Identity.String() && got.DigestKey == key.DigestKey
}

func (f fixture) objectKey(key *codec.Key) string { return f.prefix + "/_keys/" + key.Name() }

func (f fixture) put(key string, b []byte) {
	must(f.t, storetest.ErrOf(f.store.Put(f.t.Context(), key, objstore.BytesBody(b), objstore.PutOptions{})))
}

func failsWith(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}
