//go:build nightly

package tiering

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// TestMissingOrWrongKey breaks the identity of an encrypted volume in three ways, at a reload and at a
// mount. tierfs names the problem, serves local data and writes, and neither uploads nor evicts. All
// resumes after a reload with the right identity.
func TestMissingOrWrongKey(t *testing.T) {
	t.Parallel()
	for name, identityFile := range map[string]func(*testing.T) string{
		"missing file":   func(t *testing.T) string { return filepath.Join(t.TempDir(), "missing.key") },
		"wrong identity": func(t *testing.T) string { return fixture.NewIdentity(t).File },
		"no setting":     func(*testing.T) string { return "" },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e, good := fixture.NewEncoded(t, fixture.FSStore(t), "v", 1), fixture.Encoding{Identity: fixture.NewIdentity(t).File}
			e.Configure(good)
			e.Mount()
			evicted, uploaded := e.TierOut(), e.Seal()
			e.Eventually("the segment is uploaded", func() bool { return e.UploadOf(uploaded) != "" })
			before := e.StoredFiles(".log", ".side", ".bad", "/_keys/")

			e.Configure(fixture.Encoding{Identity: identityFile(t)})
			e.FailsWith(fixture.Binary, fixture.BadKey, "reload", e.BackingDir)
			sealed := e.Seal()
			e.FailsWith(fixture.Binary, fixture.BadKey, "evict", "--all", e.BackingDir)
			checkWaitsForKey(e, uploaded, sealed)
			e.Stop()
			e.Mount()
			checkWaitsForKey(e, uploaded, sealed, e.Seal())
			awaitRead := readWithoutKey(e, evicted)
			e.FailsWith(fixture.Binary, fixture.BadKey, "check", "--deep", e.BackingDir)
			fixture.Unchanged(t, before, e.StoredFiles(".log", ".side", ".bad", "/_keys/"))
			for key := range e.StoredFiles("/manifest") {
				if data, err := os.ReadFile(filepath.Join(e.Store.Root, key)); err != nil || !bytes.HasPrefix(data, []byte(fixture.AgeMagic)) {
					t.Errorf("%s is not encrypted: %v", key, err)
				}
			}

			e.Reload(good)
			awaitRead()
			e.Evict()
			if s := e.Status(); s.Segments["remote"] != int64(len(e.Logs)-1) {
				t.Errorf("after the fix the segments are %v", s.Segments)
			}
			e.StoredAs(sealed, good)
			e.AllCold()
			e.PassesDeepCheck()
		})
	}
}

// checkWaitsForKey checks that the mount reports a key problem, and keeps the given segments local.
func checkWaitsForKey(e *fixture.Encoded, local ...string) {
	e.T.Helper()
	e.Eventually("the uploader has refused a segment", func() bool {
		return strings.Contains(e.Tierfs("ls", "--json", e.View(e.Dir)), fixture.BadKey)
	})
	r, err := e.Daemon.Run(e.Ctx, "status", e.BackingDir)
	if err != nil || !strings.Contains(r.Stdout, "encryption key is "+fixture.BadKey) || e.Metric("tierfs_problem", "code", "encryption-key") != 1 {
		e.T.Errorf("the status is %+v, %v", r, err)
	}
	for _, name := range local {
		e.VerifySegment(name)
		if !bytes.Equal(e.Read(name), e.Logs[name]) {
			e.T.Errorf("%s is no longer on the disk", name)
		}
	}
}

// readWithoutKey starts a cold read, which waits for the key as it waits for the store in an
// outage. It may time out, but must not return wrong bytes.
func readWithoutKey(e *fixture.Encoded, name string) (await func()) {
	e.T.Helper()
	want := e.Logs[name]
	var reader sync.WaitGroup
	reader.Go(func() {
		if got, err := os.ReadFile(e.View(name)); err == nil && !bytes.Equal(got, want) {
			e.T.Errorf("%s has other bytes", name)
		}
	})
	e.T.Cleanup(reader.Wait)
	e.Eventually("the read needs the store", func() bool { return e.Metric("tierfs_cache_misses_total") > 0 })
	return reader.Wait
}

// TestKeyChanges adds a recovery key, upgrades the mount, replaces the brokers' identity and rotates
// the store key. No segment is rewritten, and the recovery key alone restores all of them.
func TestKeyChanges(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	e := fixture.NewEncoded(t, store, "v", 1)
	first, second, recovery := fixture.NewIdentity(t), fixture.NewIdentity(t), fixture.NewIdentity(t)
	keys := func(args ...string) {
		e.Tierfs(append([]string{"keys", args[0], "--config", e.Daemon.Config()}, args[1:]...)...)
	}
	e.Configure(fixture.Encoding{Identity: first.File, Compress: true})
	e.Mount()
	oldest := e.TierOut()
	keys("add", recovery.Recipient)

	e.Tierfs("upgrade", e.BackingDir)
	if s := e.Status(); s.Takeovers != 1 {
		t.Errorf("after the upgrade the status is %+v", s)
	}
	e.AllCold()
	e.StoredAs(e.TierOut(), fixture.Encoding{Identity: first.File, Compress: true})

	// These are the steps of "Replace an identity" in the manual.
	before, bothFile := e.StoredFiles(".log", ".side"), filepath.Join(t.TempDir(), "both.key")
	fixture.RunIn(t, "", "umask 077; cat "+first.File+" "+second.File+" > "+bothFile)
	e.Reload(fixture.Encoding{Identity: bothFile, Compress: true})
	keys("add", second.Recipient)
	e.Reload(fixture.Encoding{Identity: second.File, Compress: true})
	keys("remove", first.Recipient)
	keys("rotate")
	e.Tierfs("reload", e.BackingDir)
	fixture.Unchanged(t, before, e.StoredFiles(".log", ".side"))
	newest := e.TierOut()
	if a, b := storeKeyOf(e.ObjectOf(oldest)), storeKeyOf(e.ObjectOf(newest)); a == b || len(e.StoredFiles("/_keys/")) != 2 {
		t.Errorf("the objects before and after the rotation have the keys %s and %s, of %v", a, b, e.StoredFiles("/_keys/"))
	}
	for _, name := range []string{oldest, newest} {
		decodeByManual(e, name, fixture.Encoding{Identity: recovery.File, Compress: true})
	}
	e.Stop()
	e.Mount()
	e.AllCold()
	e.Stop()

	restored := &fixture.Encoded{Plain: fixture.NamedPlain(t, store, "v", "c", 1, "")}
	restored.Empty()
	restore := []string{"restore", "--config", restored.Daemon.Config(), "--volume", "v", "--take-ownership", "--broker-only", restored.BackingDir}
	restored.FailsWith(fixture.Binary, fixture.BadKey, restore...)
	restored.FailsWith(fixture.Binary, fixture.BadKey, append(restore, "--encryption-identity-file", first.File)...)
	settings, err := os.ReadFile(restored.Daemon.Config())
	e.Must(err)
	restored.Settings = string(settings)
	restored.Configure(fixture.Encoding{Identity: recovery.File, DecryptOnly: true})
	restored.Tierfs(append(restore, "--gaps", "cut")...) // accepts that the active segments are lost
	e.Must(os.RemoveAll(e.Path(".tierfs")))              // the first disk is lost, and gets no final check
	maps.Copy(restored.Logs, e.Logs)
	maps.DeleteFunc(restored.Logs, func(name string, _ []byte) bool { return name > newest })
	restored.Mount()
	restored.AllCold()
	restored.PassesDeepCheck()
}

// storeKeyOf returns the name of the store key in the header of an encrypted object.
func storeKeyOf(object []byte) string {
	_, rest, _ := bytes.Cut(object, []byte("-> tierfs "))
	name, _, _ := bytes.Cut(rest, []byte("\n"))
	return string(name)
}
