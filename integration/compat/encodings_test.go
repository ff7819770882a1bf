//go:build nightly

package compat

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// TestEncodedOldBinaries shares a bucket that has compressed or encrypted objects with the released
// binaries. Only the long form of the tests builds 0.1.0.
func TestEncodedOldBinaries(t *testing.T) {
	releases := []string{fixture.BinaryOfCommit(t, fixture.SharingRelease)}
	if fixture.Soak() {
		releases = append(releases, firstRelease(t))
	}
	t.Parallel()
	for name, c := range map[string]fixture.Encoding{"compressed": {Compress: true}, "encrypted": {Identity: fixture.NewIdentity(t).File}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store := fixture.FSStore(t)
			e := fixture.NewEncoded(t, store, "new", 1)
			e.Configure(c)
			e.Mount()
			e.TierOut()
			e.TierOut()
			checkRefusesDowngrade(e, releases)
			if c.Identity == "" { // a replica without the setting gets an encoded marker too
				replica := fixture.NewEncoded(t, store, "adopter", 2)
				replica.Mount()
				replica.StoredAs(replica.TierOut(), c)
				checkRefusesDowngrade(replica, releases)
			}

			old := releases[0]
			seeded := fixture.NamedPlain(t, store, "seeded", "c", 3, "")
			seeded.Daemon.SetBinary(old)
			seeded.Mount()
			stopBroker, config := startFakeBroker(seeded), "--config="+seeded.Daemon.Config()
			seeded.FailsWith(old, "later version", "plant", seeded.BackingDir, "t-0")
			stopBroker()
			seeded.Stop()
			if _, err := os.Stat(seeded.Path("t-0")); err == nil {
				t.Error("0.2.0 has seeded the partition")
			}
			seeded.FailsWith(old, "later version", "restore", config, "--volume", "new", "--as", "clone", t.TempDir())

			ageObjects(e)
			before := e.StoredFiles("/new/", "/_keys/", ".log", ".side", ".ref")
			for i, release := range releases {
				replicateOn(fixture.NewEncoded(t, store, fmt.Sprint("old", i), 4+i), release, 2)
			}
			seeded.FailsWith(old, "no volume's name", "gc", config, "--yes", "--volume-is-gone", "_keys", "_keys")
			_, err := seeded.Daemon.DoWith(e.Ctx, old, "gc", config, "--yes", "--volume-is-gone", "seeded", "seeded")
			e.Must(err)
			e.Must(os.RemoveAll(seeded.Path(".tierfs"))) // a deleted volume gets no final check
			after := e.StoredFiles("")
			maps.DeleteFunc(after, func(key, _ string) bool { return before[key] == "" })
			fixture.Unchanged(t, before, after)
			fixture.Unchanged(t, nil, e.StoredFiles(".doomed"))

			e.Configure(c)
			e.Mount()
			e.AllCold()
			e.PassesDeepCheck()
		})
	}
}

// checkRefusesDowngrade removes the settings that the releases do not know. They must still neither
// take the mount over nor mount the volume. It leaves the volume unmounted.
func checkRefusesDowngrade(e *fixture.Encoded, releases []string) {
	e.T.Helper()
	e.Stop() // writes the manifests
	settings, err := os.ReadFile(e.Daemon.Config())
	e.Must(err)
	e.Configure(fixture.Encoding{})
	e.Mount()
	for _, release := range releases {
		e.FailsWith(release, "cannot take the mount over", "upgrade", e.BackingDir)
	}
	if s := e.Status(); s.Takeovers != 0 {
		e.T.Errorf("the status is %+v", s)
	}
	e.Stop()
	objects, files := e.StoredFiles(""), stateAndSegments(e.Plain)
	for _, release := range releases {
		e.FailsWith(release, ".tierfs/volume", "mount", "--config", e.Daemon.Config(), e.BackingDir)
	}
	fixture.Unchanged(e.T, files, stateAndSegments(e.Plain))
	fixture.Unchanged(e.T, objects, e.StoredFiles(""))
	e.Must(os.WriteFile(e.Daemon.Config(), settings, 0o600))
}

// ageObjects makes all objects old enough for a sweep to delete those that are orphans.
func ageObjects(e *fixture.Encoded) {
	for key := range e.KeysWithPrefix("tierfs") {
		e.Must(os.Chtimes(filepath.Join(e.Store.Root, key), time.Time{}, time.Now().Add(-48*time.Hour)))
	}
}

// replicateOn runs the volume on a release. It must upload plain copies of its segments, and 0.2.0
// must find no orphan in the group.
func replicateOn(e *fixture.Encoded, release string, segments int) {
	e.T.Helper()
	e.ExpectedFindings = []string{fixture.BadKey} // the final check has no identity for the other replica's manifests
	e.Daemon.SetBinary(release)
	e.Mount()
	for range segments {
		e.StoredAs(e.TierOut(), fixture.Encoding{})
	}
	e.VerifyAll()
	e.Stop()
	if release != fixture.BinaryOfCommit(e.T, fixture.SharingRelease) {
		return
	}
	e.Settings += "[housekeeping]\ninterval = \"1 s\"\nidle_timeout = \"0 s\"\n"
	e.Configure(fixture.Encoding{})
	e.Mount()
	e.Must(e.Daemon.Log().Await(e.Ctx, e.Daemon.Process(), 0, "msg=housekeeping"))
	e.Stop()
	if log := e.Daemon.Log().Text(); !strings.Contains(log, "whole=true orphans=0 ") {
		e.T.Errorf("the sweep of 0.2.0:\n%s", log)
	}
}
