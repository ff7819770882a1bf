package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/admin"
)

// hasProblem reports whether the mount's status has a problem.
func (w *world) hasProblem(code string) bool {
	return slices.ContainsFunc(w.status().Problems, func(p admin.Problem) bool { return p.Code == code })
}

// wantOutput runs a command, and checks its exit status and its output on both streams.
func (w *world) wantOutput(code int, words string, args ...string) {
	w.t.Helper()
	r := w.run(args...)
	for word := range strings.SplitSeq(words, "|") {
		if r.code != code || !strings.Contains(r.stdout+r.stderr, word) {
			w.t.Errorf("tierfs %q: want status %d and %q, got %+v", args, code, word, r)
		}
	}
}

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

// TestIdentityCommandFails checks that the operator can accept the risk, and that it ends with its
// cause.
func TestIdentityCommandFails(t *testing.T) {
	w, dir := newWorld(t, 3), t.TempDir()
	identity, file := filepath.Join(dir, "identity.key"), filepath.Join(dir, "tierfs.toml")
	settings := fmt.Appendf(nil, "encryption.identity_command = %q\n", "cat "+identity)
	must(t, os.WriteFile(file, settings, 0o600))
	w.must("keys", "new", identity)
	w.mount("--config", file)
	w.must("evict", "--all", w.backingDir)
	w.must("rehydrate", w.backingDir)

	must(t, os.Rename(identity, identity+".away"))
	w.wantOutput(1, "the remote copy is at risk", "evict", "--all", w.backingDir)
	w.wantOutput(1, "encryption.identity_command", "upgrade", w.backingDir)
	must(t, os.Rename(identity+".away", identity))
	must(t, os.WriteFile(file, append(settings, `retention.accept_risks = ["identity-lost"]`...), 0o600))
	w.must("reload", w.backingDir)
	if w.hasProblem("identity-lost") || w.hasProblem("risk-accepted") {
		t.Error("the problem outlasts its cause")
	}

	must(t, os.Remove(identity))
	w.wantOutput(0, "evicted 2 segments", "evict", "--all", w.backingDir)
	w.wantOutput(0, "WARNING|retention.accept_risks", "status", w.backingDir)
	w.wantOutput(2, "applies to one mount", "upgrade", "--all", "--skip-key-check")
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

// TestUpgradeSkipsKeyCheck overrides the refusal of an upgrade.
func TestUpgradeSkipsKeyCheck(t *testing.T) {
	w, identity := newWorld(t, 3), filepath.Join(t.TempDir(), "identity.key")
	w.must("keys", "new", identity)
	w.mount("--encryption-identity-file", identity)
	w.must("evict", "--all", w.backingDir)

	must(t, os.Rename(identity, identity+".away"))
	w.wantOutput(1, "--skip-key-check", "upgrade", w.backingDir)
	w.wantOutput(0, "took over", "upgrade", "--skip-key-check", w.backingDir)
	must(t, os.Rename(identity+".away", identity))
	w.must("reload", w.backingDir)
	w.readBack()
	w.stop()
}

// TestDeletedTopicNeedsIdentity removes the identity while only a deleted topic is encrypted.
func TestDeletedTopicNeedsIdentity(t *testing.T) {
	w, dir := newWorld(t, 3), t.TempDir()
	identity, file := filepath.Join(dir, "identity.key"), filepath.Join(dir, "tierfs.toml")
	must(t, os.WriteFile(file, fmt.Appendf(nil, "encryption.identity_file = %q\n", identity), 0o600))
	w.write("orders-0/partition.metadata", []byte("version: 0\ntopic_id: ASNFZ4mrze8BI0VniavN7w\n")) // only a topic with an id is kept
	w.must("keys", "new", identity)
	w.mount("--config", file, "--backup-enabled")
	w.must("evict", "--all", w.backingDir)
	deleted := filepath.Join(w.backingDir, "orders-0.0123456789abcdef0123456789abcdef-delete")
	must(t, os.Rename(filepath.Join(w.backingDir, "orders-0"), deleted))
	must(t, os.RemoveAll(deleted))

	must(t, os.WriteFile(file, []byte("encryption.decrypt_only = true\n"), 0o600))
	w.wantOutput(1, "name no identity|2 segments|do not unmount", "reload", w.backingDir)
	w.wantOutput(1, "last copy of the encryption key", "upgrade", w.backingDir)
	w.stop()
}

// TestForcedUnmount overrides the refusal of an unmount.
func TestForcedUnmount(t *testing.T) {
	w, identity := newWorld(t, 3), filepath.Join(t.TempDir(), "identity.key")
	w.must("keys", "new", identity)
	w.mount("--encryption-identity-file", identity)
	w.must("evict", "--all", w.backingDir)

	must(t, os.Remove(identity))
	w.wantOutput(1, "do not unmount", "reload", w.backingDir)
	w.wantOutput(1, "--force", "unmount", w.backingDir)
	w.wantOutput(0, "unmounted", "unmount", "--force", w.backingDir)
	w.ended(0)
}
