//go:build ci

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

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
	w.checkpoint()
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
