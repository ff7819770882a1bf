package integration

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

const badKey = "missing or wrong"

// TestMissingOrWrongKey breaks the identity of an encrypted volume in three ways, at a reload and at a
// mount. tierfs names the problem, serves local data and writes, and neither uploads nor evicts. All
// resumes after a reload with the right identity.
func TestMissingOrWrongKey(t *testing.T) {
	t.Parallel()
	for name, identityFile := range map[string]func(*testing.T) string{
		"missing file":   func(t *testing.T) string { return filepath.Join(t.TempDir(), "missing.key") },
		"wrong identity": func(t *testing.T) string { return newIdentity(t).file },
		"no setting":     func(*testing.T) string { return "" },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e, good := newEncoded(t, fsStore(t), "v", 1), encoding{identity: newIdentity(t).file}
			e.configure(good)
			e.mount()
			evicted, uploaded := e.tierOut(), e.seal()
			e.eventually("the segment is uploaded", func() bool { return e.uploadOf(uploaded) != "" })
			before := e.storedFiles(".log", ".side", ".bad", "/_keys/")

			e.configure(encoding{identity: identityFile(t)})
			e.failsWith(binary, badKey, "reload", e.source)
			sealed := e.seal()
			e.failsWith(binary, badKey, "evict", "--all", e.source)
			e.waitsForKey(uploaded, sealed)
			e.stop()
			e.mount()
			e.waitsForKey(uploaded, sealed, e.seal())
			awaitRead := e.readsWithoutKey(evicted)
			e.failsWith(binary, badKey, "check", "--deep", e.source)
			unchanged(t, before, e.storedFiles(".log", ".side", ".bad", "/_keys/"))
			for key := range e.storedFiles("/manifest") {
				if data, err := os.ReadFile(filepath.Join(e.store.Root, key)); err != nil || !bytes.HasPrefix(data, []byte(ageMagic)) {
					t.Errorf("%s is not encrypted: %v", key, err)
				}
			}

			e.reload(good)
			awaitRead()
			e.evict()
			if s := e.status(); s.Segments["remote"] != int64(len(e.logs)-1) {
				t.Errorf("after the fix the segments are %v", s.Segments)
			}
			e.storedAs(sealed, good)
			e.allCold()
			e.passesDeepCheck()
		})
	}
}

// waitsForKey checks that the mount reports a key problem, and keeps the given segments local.
func (e *encoded) waitsForKey(local ...string) {
	e.t.Helper()
	e.eventually("the uploader has refused a segment", func() bool {
		return strings.Contains(e.tierfs("ls", "--json", e.view(e.dir)), badKey)
	})
	r, err := e.daemon.Run(e.ctx, "status", e.source)
	if err != nil || !strings.Contains(r.Stdout, "encryption key is "+badKey) || e.metric("tierfs_problem", "code", "encryption-key") != 1 {
		e.t.Errorf("the status is %+v, %v", r, err)
	}
	for _, name := range local {
		e.whole(name)
		if !bytes.Equal(e.read(name), e.logs[name]) {
			e.t.Errorf("%s is no longer on the disk", name)
		}
	}
}

// readsWithoutKey starts a cold read, which waits for the key as it waits for the store in an outage.
// It may time out, but must not return wrong bytes.
func (e *encoded) readsWithoutKey(name string) (await func()) {
	e.t.Helper()
	want := e.logs[name]
	var reader sync.WaitGroup
	reader.Go(func() {
		if got, err := os.ReadFile(e.view(name)); err == nil && !bytes.Equal(got, want) {
			e.t.Errorf("%s has other bytes", name)
		}
	})
	e.t.Cleanup(reader.Wait)
	e.eventually("the read needs the store", func() bool { return e.metric("tierfs_cache_misses_total") > 0 })
	return reader.Wait
}

// TestKeyChanges adds a recovery key, upgrades the mount, replaces the brokers' identity and rotates
// the store key. No segment is rewritten, and the recovery key alone restores all of them.
func TestKeyChanges(t *testing.T) {
	t.Parallel()
	store := fsStore(t)
	e := newEncoded(t, store, "v", 1)
	first, second, recovery := newIdentity(t), newIdentity(t), newIdentity(t)
	keys := func(args ...string) {
		e.tierfs(append([]string{"keys", args[0], "--config", e.daemon.Config()}, args[1:]...)...)
	}
	e.configure(encoding{identity: first.file, compress: true})
	e.mount()
	oldest := e.tierOut()
	keys("add", recovery.recipient)

	e.tierfs("upgrade", e.source)
	if s := e.status(); s.Takeovers != 1 {
		t.Errorf("after the upgrade the status is %+v", s)
	}
	e.allCold()
	e.storedAs(e.tierOut(), encoding{identity: first.file, compress: true})

	// These are the steps of "Replace an identity" in the manual.
	before, bothFile := e.storedFiles(".log", ".side"), filepath.Join(t.TempDir(), "both.key")
	runIn(t, "", "umask 077; cat "+first.file+" "+second.file+" > "+bothFile)
	e.reload(encoding{identity: bothFile, compress: true})
	keys("add", second.recipient)
	e.reload(encoding{identity: second.file, compress: true})
	keys("remove", first.recipient)
	keys("rotate")
	e.tierfs("reload", e.source)
	unchanged(t, before, e.storedFiles(".log", ".side"))
	newest := e.tierOut()
	if a, b := storeKeyOf(e.objectOf(oldest)), storeKeyOf(e.objectOf(newest)); a == b || len(e.storedFiles("/_keys/")) != 2 {
		t.Errorf("the objects before and after the rotation have the keys %s and %s, of %v", a, b, e.storedFiles("/_keys/"))
	}
	for _, name := range []string{oldest, newest} {
		e.decodesByManual(name, encoding{identity: recovery.file, compress: true})
	}
	e.stop()
	e.mount()
	e.allCold()
	e.stop()

	restored := &encoded{plain: namedPlain(t, store, "v", "c", 1, "")}
	restored.empty()
	restore := []string{"restore", "--config", restored.daemon.Config(), "--volume", "v", "--take-ownership", "--broker-only", restored.source}
	restored.failsWith(binary, badKey, restore...)
	restored.failsWith(binary, badKey, append(restore, "--encryption-identity-file", first.file)...)
	settings, err := os.ReadFile(restored.daemon.Config())
	e.must(err)
	restored.settings = string(settings)
	restored.configure(encoding{identity: recovery.file, decryptOnly: true})
	restored.tierfs(restore...)
	e.must(os.RemoveAll(e.path(".tierfs"))) // the first disk is lost, and gets no final check
	maps.Copy(restored.logs, e.logs)
	maps.DeleteFunc(restored.logs, func(name string, _ []byte) bool { return name > newest })
	restored.mount()
	restored.allCold()
	restored.passesDeepCheck()
}

// storeKeyOf returns the name of the store key in the header of an encrypted object.
func storeKeyOf(object []byte) string {
	_, rest, _ := bytes.Cut(object, []byte("-> tierfs "))
	name, _, _ := bytes.Cut(rest, []byte("\n"))
	return string(name)
}
