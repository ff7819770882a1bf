//go:build nightly

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/metrics/status"
)

// TestKeys follows a mount through a rotation, a takeover, and a wrong and a missing identity.
func TestKeys(t *testing.T) {
	w, dir := newWorld(t, 3), t.TempDir()
	own, other, file := filepath.Join(dir, "own.key"), filepath.Join(dir, "other.key"), filepath.Join(dir, "tierfs.toml")
	use := func(identity string) {
		must(t, os.WriteFile(file, fmt.Appendf(nil, "encryption.identity_file = %q\n", identity), 0o600))
	}
	keys := func(identity string, args ...string) []string {
		return slices.Concat([]string{"keys"}, args, []string{"--from", "fs:" + w.store, "--encryption-identity-file", identity})
	}
	ownPublic, otherPublic := strings.TrimSpace(w.must("keys", "new", own)), strings.TrimSpace(w.must("keys", "new", other))
	w.fails(1, []string{"exists"}, "keys", "new", own)
	use(own)
	w.mount("--config", file, "--backup-enabled")
	w.must("evict", "--all", w.backingDir)
	first := w.status().Encryption.Key
	if out := w.must(keys(own, "list")...); !strings.Contains(out, first+"  active") || !strings.Contains(out, ownPublic+" (writer)") {
		t.Errorf("the key is %q, but the list is\n%s", first, out)
	}
	w.fails(1, []string{"identity in use"}, keys(own, "remove", ownPublic)...)
	w.fails(2, []string{"argument 1"}, keys(own, "add", "age1")...)
	w.fails(1, []string{"wrong encryption key"}, keys(other, "add", otherPublic)...)

	w.fails(2, []string{"--encryption-recipients does not apply"}, keys(own, "rotate", "--encryption-recipients", otherPublic)...)
	w.must(keys(own, "rotate")...)
	w.must("reload", w.backingDir)
	if e := w.status().Encryption; e.Key == first || e.Key == "" {
		t.Errorf("after the rotation: %+v", e)
	}
	w.must("upgrade", w.backingDir)
	w.readBack()

	stopped := func() bool {
		return slices.ContainsFunc(w.status().Problems, func(p status.Problem) bool { return p.Code == "encryption-key" })
	}
	for _, identity := range []string{other, ""} {
		use(identity)
		if r := w.run("reload", w.backingDir); r.code != 1 || !strings.Contains(r.stdout, "missing or wrong encryption key") || !stopped() {
			t.Errorf("a reload with the identity %q: %+v", identity, r)
		}
	}
	w.stop()
	if log, _ := w.daemon.log(); strings.Contains(log, "is not encrypted") || strings.Contains(log, "AGE-SECRET-KEY") {
		t.Errorf("the guard has refused an object, or the log has a secret:\n%s", log)
	}
	w.mount("--config", file)
	if !stopped() {
		t.Error("a new mount has forgotten that the volume is encrypted")
	}
	use(own)
	if out := w.must("reload", w.backingDir); stopped() || !strings.Contains(out, "new objects use the key age1") || !strings.Contains(out, "the identity of "+ownPublic) {
		t.Errorf("the right identity does not solve the problem:\n%s", out)
	}
	w.readBack()
	w.stop()
	if out := w.run("doctor", "--store", "fs:"+w.store, "--config", file).stdout; !strings.Contains(out, "the identity opens the store key") {
		t.Errorf("doctor printed\n%s", out)
	}
}
