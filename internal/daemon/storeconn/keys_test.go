package storeconn

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/keystore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

func TestCommandReadsKeysOnce(t *testing.T) {
	c, store := config.Default(), sim.New(sim.Options{})
	c.Encryption.IdentityFile = filepath.Join(t.TempDir(), "identity")
	if _, _, err := ForCommand(t.Context(), c, store, NoVolume); !errors.Is(err, codec.ErrKey) {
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

// A mount that encrypts accepts the attach request of a command with its identity.
func TestCommandSignsAttachRequests(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, dir := t.Context(), t.TempDir()
	c, bare := config.Default(), sim.New(sim.Options{})
	c.Encryption.IdentityFile = filepath.Join(dir, "identity")
	_, err := keystore.NewIdentityFile(c.Encryption.IdentityFile)
	check(err)
	check(os.Mkdir(filepath.Join(dir, backing.StateDir), 0o700))
	root, err := os.Open(dir)
	check(err)
	defer root.Close()
	mount := newRing(c, bare, nil)
	defer mount.Close()
	check(mount.ReadCopy(ctx, int(root.Fd())))
	mount.Maintain(keystore.Volume{Root: int(root.Fd()), Misplaced: func() bool { return false }})
	check(mount.Refresh(ctx))

	for _, decryptOnly := range []bool{false, true} {
		c.Encryption.DecryptOnly = decryptOnly
		store, ring, err := ForCommand(ctx, c, bare, NoVolume)
		check(err)
		defer ring.Close()
		request := &attachplan.Request{ID: attachplan.NewID()}
		check(attachplan.Mailbox{Store: store, Cluster: "c"}.Post(ctx, request))
		_, err = attachplan.Mailbox{Store: bucket.New(bare, mount), Cluster: "c"}.Request(ctx, request.ID)
		check(err)
	}
}
