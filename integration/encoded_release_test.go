package integration

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestEncodedOldBinaries shares a bucket that has compressed or encrypted objects with the released
// binaries. Only the long form of the tests builds 0.1.0.
func TestEncodedOldBinaries(t *testing.T) {
	releases := []string{binaryOfCommit(t, sharingRelease)}
	if soak() {
		releases = append(releases, firstRelease(t))
	}
	t.Parallel()
	for name, c := range map[string]encoding{"compressed": {compress: true}, "encrypted": {identity: newIdentity(t).file}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store := fsStore(t)
			e := newEncoded(t, store, "new", 1)
			e.configure(c)
			e.mount()
			e.tierOut()
			e.tierOut()
			e.refusesDowngrade(releases)
			if c.identity == "" { // a replica without the setting gets an encoded marker too
				replica := newEncoded(t, store, "adopter", 2)
				replica.mount()
				replica.storedAs(replica.tierOut(), c)
				replica.refusesDowngrade(releases)
			}

			old := releases[0]
			seeded := namedPlain(t, store, "seeded", "c", 3, "")
			seeded.daemon.SetBinary(old)
			seeded.mount()
			stopBroker, config := seeded.startsBroker(), "--config="+seeded.daemon.Config()
			seeded.failsWith(old, "later version", "plant", seeded.source, "t-0")
			stopBroker()
			seeded.stop()
			if _, err := os.Stat(seeded.path("t-0")); err == nil {
				t.Error("0.2.0 has seeded the partition")
			}
			seeded.failsWith(old, "later version", "restore", config, "--volume", "new", "--as", "drill", t.TempDir())

			e.ageObjects()
			before := e.storedFiles("/new/", "/_keys/", ".log", ".side", ".ref")
			for i, release := range releases {
				newEncoded(t, store, fmt.Sprint("old", i), 4+i).replicatesOn(release, 2)
			}
			seeded.failsWith(old, "no volume's name", "gc", config, "--yes", "--volume-is-gone", "_keys", "_keys")
			_, err := seeded.daemon.DoWith(e.ctx, old, "gc", config, "--yes", "--volume-is-gone", "seeded", "seeded")
			e.must(err)
			e.must(os.RemoveAll(seeded.path(".tierfs"))) // a deleted volume gets no final check
			after := e.storedFiles("")
			maps.DeleteFunc(after, func(key, _ string) bool { return before[key] == "" })
			unchanged(t, before, after)
			unchanged(t, nil, e.storedFiles(".doomed"))

			e.configure(c)
			e.mount()
			e.allCold()
			e.passesDeepCheck()
		})
	}
}

// refusesDowngrade removes the settings that the releases do not know. They must still neither take
// the mount over nor mount the volume. It leaves the volume unmounted.
func (e *encoded) refusesDowngrade(releases []string) {
	e.t.Helper()
	e.stop() // writes the manifests
	settings, err := os.ReadFile(e.daemon.Config())
	e.must(err)
	e.configure(encoding{})
	e.mount()
	for _, release := range releases {
		e.failsWith(release, "cannot take the mount over", "upgrade", e.source)
	}
	if s := e.status(); s.Takeovers != 0 {
		e.t.Errorf("the status is %+v", s)
	}
	e.stop()
	objects, files := e.storedFiles(""), e.stateAndSegments()
	for _, release := range releases {
		e.failsWith(release, ".tierfs/volume", "mount", "--config", e.daemon.Config(), e.source)
	}
	unchanged(e.t, files, e.stateAndSegments())
	unchanged(e.t, objects, e.storedFiles(""))
	e.must(os.WriteFile(e.daemon.Config(), settings, 0o600))
}

// ageObjects makes all objects old enough for a sweep to delete those that are orphans.
func (e *encoded) ageObjects() {
	for key := range e.keysBelow("tierfs") {
		e.must(os.Chtimes(filepath.Join(e.store.Root, key), time.Time{}, time.Now().Add(-48*time.Hour)))
	}
}

// replicatesOn runs the volume on a release. It must upload plain copies of its segments, and 0.2.0
// must find no orphan in the group.
func (e *encoded) replicatesOn(release string, segments int) {
	e.t.Helper()
	e.announced = []string{badKey} // the final check has no identity for the other replica's manifests
	e.daemon.SetBinary(release)
	e.mount()
	for range segments {
		e.storedAs(e.tierOut(), encoding{})
	}
	e.allWhole()
	e.stop()
	if release != binaryOfCommit(e.t, sharingRelease) {
		return
	}
	e.settings += "[housekeeping]\ninterval = \"1 s\"\nidle_timeout = \"0 s\"\n"
	e.configure(encoding{})
	e.mount()
	e.must(e.daemon.Log().Await(e.ctx, e.daemon.Process(), 0, "msg=housekeeping"))
	e.stop()
	if log := e.daemon.Log().Text(); !strings.Contains(log, "whole=true orphans=0 ") {
		e.t.Errorf("the sweep of 0.2.0:\n%s", log)
	}
}
