package storeconn

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/format/keyring"
	"github.com/tierfs/tierfs/internal/store/keystore"
	"github.com/tierfs/tierfs/objstore/sim"
)

func TestCommandReadsKeysOnce(t *testing.T) {
	c, store := config.Default(), sim.New(sim.Options{})
	c.Encryption.IdentityFile = filepath.Join(t.TempDir(), "identity")
	if _, _, err := ForCommand(t.Context(), c, store, NoVolume); !errors.Is(err, keyring.ErrKey) {
		t.Fatalf("a missing identity file: %v", err)
	}
	if _, err := keystore.NewIdentityFile(c.Encryption.IdentityFile); err != nil {
		t.Fatal(err)
	}
	_, ring, err := ForCommand(t.Context(), c, store, NoVolume)
	if err != nil {
		t.Fatal(err)
	}
	defer ring.Close()
	if n := store.Count("list"); n != 1 {
		t.Errorf("%d LISTs", n)
	}
}
