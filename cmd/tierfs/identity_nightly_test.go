//go:build nightly

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// TestIdentityLost deletes the identity under a running mount, and follows the advice of the status.
func TestIdentityLost(t *testing.T) {
	w, identity := newWorld(t, 3), filepath.Join(t.TempDir(), "identity.key")
	w.must("keys", "new", identity)
	w.mount("--encryption-identity-file", identity)
	w.must("evict", "--all", w.backingDir)
	w.must("rehydrate", w.backingDir)
	w.wantOutput(0, "OK|recovery key|none, so the data is lost|2 segments|with "+w.status().Encryption.Key, "status", w.backingDir)

	must(t, os.Remove(identity))
	w.daemon.await(t, "identity-lost", 1)
	w.wantOutput(0, "ERROR|do not unmount|tierfs keys rescue|the disk will be full|no such file", "status", w.backingDir)
	w.wantOutput(1, "the remote copy is at risk", "evict", "--all", w.backingDir)
	w.wantOutput(1, "last copy of the encryption key|no such file", "upgrade", w.backingDir)
	w.wantOutput(1, "do not unmount", "reload", w.backingDir)
	w.wantOutput(1, "last copy of the encryption key|tierfs keys rescue|--force", "unmount", w.backingDir)
	w.wantOutput(1, "tierfs keys new", "keys", "rescue", w.backingDir)

	w.must("keys", "new", identity)
	w.wantOutput(1, "last copy of the encryption key|cannot open the store key", "upgrade", w.backingDir)
	w.wantOutput(1, "its object is encrypted", "check", w.backingDir)
	if s := w.status(); s.Takeovers != 0 || s.Segments["remote"] != 0 || !w.hasProblem("identity-lost") {
		t.Errorf("with another identity, the status is %+v", s)
	}

	w.wantOutput(0, "rewrote 1 key|tierfs keys remove age1", "keys", "rescue", w.backingDir)
	w.wantOutput(0, "OK", "status", w.backingDir)
	w.wantOutput(0, "evicted 2 segments", "evict", "--all", w.backingDir)
	w.must("upgrade", w.backingDir)
	w.readBack()
	w.stop()
}

// TestDecryptOnlyWithoutIdentity removes the identity while encrypted segments are evicted.
func TestDecryptOnlyWithoutIdentity(t *testing.T) {
	w, dir := newWorld(t, 3), t.TempDir()
	identity, file := filepath.Join(dir, "identity.key"), filepath.Join(dir, "tierfs.toml")
	use := func(identity string, decryptOnly bool) {
		must(t, os.WriteFile(file, fmt.Appendf(nil, "[encryption]\nidentity_file = %q\ndecrypt_only = %t\n", identity, decryptOnly), 0o600))
	}
	const noIdentity = "name no identity"
	offline := []string{"--config", file, "--store", "fs:" + w.store, w.backingDir}
	w.must("keys", "new", identity)
	use(identity, false)
	w.mount("--config", file)
	w.must("evict", "--all", w.backingDir)
	key := w.status().Encryption.Key

	use("", true)
	reported := func() {
		t.Helper()
		w.wantOutput(1, "its object is encrypted", "check", w.backingDir)
		w.wantOutput(1, noIdentity+"|2 segments", "reload", w.backingDir)
		w.wantOutput(0, "ERROR|"+noIdentity+"|with "+key, "status", w.backingDir)
		w.wantOutput(1, "the encryption key is missing or wrong", append([]string{"doctor"}, offline...)...)
	}
	w.wantOutput(1, "do not unmount", "reload", w.backingDir)
	w.wantOutput(1, "last copy of the encryption key", "upgrade", w.backingDir)
	reported()
	w.stop()
	w.wantOutput(1, "segments are encrypted", append([]string{"doctor"}, offline...)...)
	w.wantOutput(1, "its object is encrypted", append([]string{"check"}, offline...)...)
	w.mount("--config", file)
	w.must("evict", w.backingDir) // waits for the startup scan
	reported()
	w.must("upgrade", w.backingDir) // this daemon has never had the key

	use(identity, true)
	w.must("reload", w.backingDir)
	w.wantOutput(0, "OK", "status", w.backingDir)
	w.must("rehydrate", "--off", w.backingDir)
	use("", true)
	w.must("reload", w.backingDir)
	w.must("upgrade", w.backingDir)
	w.readBack()
	w.stop()
}
