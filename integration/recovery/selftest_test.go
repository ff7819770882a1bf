//go:build nightly

package recovery

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// TestRecoveryTestPasses runs the recovery test for each layout, also after a takeover.
func TestRecoveryTestPasses(t *testing.T) {
	t.Parallel()
	for _, layout := range []string{"kafka", "iggy", "generic"} {
		t.Run(layout, func(t *testing.T) {
			t.Parallel()
			e := fixture.EncodedOn(fixture.NamedPlain(t, fixture.FSStore(t), "v", "c", 1, ""), layout)
			e.Settings += "[housekeeping]\nmanifest_upload_interval = \"1 s\"\nrecovery_test_interval = \"1 s\"\n"
			e.Configure(fixture.Encoding{Identity: fixture.NewIdentity(t).File, Compress: true})
			e.Mount()
			passed := func() bool {
				result := e.Status().RecoveryTest
				if result.State == "failed" {
					t.Errorf("a false alarm: %s", result.Why)
				}
				return result.State != "not_checked"
			}
			e.TierOut()
			e.TierOut()
			e.Eventually("the test has a result", passed)
			e.Tierfs("upgrade", e.BackingDir)
			e.Eventually("the next daemon's test has a result", passed)
		})
	}
}

// The store has damaged an object without changing its size. A full disk ends the suspension of eviction,
// but must not cost the only intact copy.
func TestFullDiskWhileRecoveryTestFails(t *testing.T) {
	t.Parallel()
	for name, encoding := range map[string]fixture.Encoding{
		"plain": {}, "encrypted": {Identity: fixture.NewIdentity(t).File, Compress: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			disk := disktest.Mount(t, disktest.Ext4, 256<<20, "defaults")
			e := fixture.EncodedOn(fixture.NewPlainIn(t, disk, fixture.FSStore(t), ""), "kafka")
			e.Must(os.WriteFile(filepath.Join(disk, "filler"), make([]byte, 16<<20), 0o644))
			e.Settings += "[housekeeping]\nmanifest_upload_interval = \"1 s\"\nrecovery_test_interval = \"1 s\"\n"
			e.Configure(encoding)
			sealed := e.Seal()
			e.Mount()
			e.Eventually("the test passes", func() bool { return e.Status().RecoveryTest.State == "passed" })

			object, err := os.OpenFile(filepath.Join(e.Store.Root, e.UploadOf(sealed)+".log"), os.O_WRONLY, 0)
			e.Must(err)
			_, err = object.WriteAt([]byte("damaged!"), 1000)
			e.Must(errors.Join(err, object.Close()))
			e.Eventually("the test fails", func() bool { return e.Status().RecoveryTest.State == "failed" })

			e.Settings = strings.Replace(e.Settings, "[retention]\n", "[retention]\ndisk_high_percent = 2\ndisk_low_percent = 1\n", 1)
			e.Reload(encoding)
			e.Eventually("the segment is evicted", func() bool { return e.Status().Segments["remote"] == 1 })
			e.VerifySegment(sealed)
		})
	}
}
