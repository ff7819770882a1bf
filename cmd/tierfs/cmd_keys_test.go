//go:build ci

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestKeyAdvice checks what the commands say about a recovery key and about mistaken identities.
func TestKeyAdvice(t *testing.T) {
	w, dir := newWorld(t, 2), t.TempDir()
	own, recovery, public := filepath.Join(dir, "own.key"), filepath.Join(dir, "recovery.key"), filepath.Join(dir, "public.key")
	wantOutput := func(identity, command string, words ...string) {
		t.Helper()
		r := w.run(append(strings.Fields(command), "--store", "fs:"+w.store, "--encryption-identity-file", identity)...)
		for _, word := range words {
			if !strings.Contains(r.stdout+r.stderr, word) {
				t.Errorf("tierfs %s does not say %q: %+v", command, word, r)
			}
		}
	}
	w.must("keys", "new", own)
	recipient := strings.TrimSpace(w.must("keys", "new", recovery))
	must(t, os.WriteFile(public, []byte(recipient), 0o600))
	must(t, os.Chmod(own, 0o440))
	w.mount("--encryption-identity-file", own, "--store-volume", "first")
	w.must("evict", "--all", w.backingDir)
	w.stop()

	const restore = "restore --broker-only --topic-id orders=AAAAAAAAAAAAAAAAAAAAAQ --volume first --as "
	wantOutput(own, "doctor", "the mode 0440", "no recovery key")
	wantOutput(own, "keys list", "no recovery key")
	wantOutput(public, "keys list", "line 1 is a public key")
	wantOutput(recipient, "keys list", "is a public key")
	wantOutput(own, "keys add "+recipient, "rewrote 1 key")
	wantOutput(recovery, "keys list", "readable (this identity is not a writer)")
	wantOutput(own, restore+"a "+t.TempDir(), "--encryption-identity-file "+own)
	wantOutput(recovery, restore+"b "+t.TempDir(), "cannot upload", "--encryption-identity-file IDENTITY")
	wantOutput(recovery, "mount --background --log-file "+filepath.Join(dir, "log")+" "+w.backingDir,
		"mounted ", "warning: nothing is uploaded or evicted", "not a writer")
	w.must("unmount", w.backingDir)
}
