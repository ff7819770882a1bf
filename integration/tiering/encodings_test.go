//go:build nightly

package tiering

import (
	"bytes"
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/testutil/tiertest"
)

// TestMixedEncodings gives one partition segments in all four encodings, by reloading the settings.
// tierfs reads and rehydrates them, and so do age and zstd with the commands of the manual.
func TestMixedEncodings(t *testing.T) {
	t.Parallel()
	for _, layout := range []string{"kafka", "iggy", "generic"} {
		t.Run(layout, func(t *testing.T) {
			t.Parallel()
			e, id := fixture.EncodedOn(fixture.NamedPlain(t, fixture.FSStore(t), "v", "c", 1, ""), layout), fixture.NewIdentity(t)
			e.Mount()
			for _, c := range []fixture.Encoding{
				{}, {Compress: true}, {Identity: id.File}, {Identity: id.File, Compress: true}, {Identity: id.File, DecryptOnly: true},
			} {
				e.Reload(c)
				name := e.TierOut()
				e.StoredAs(name, c)
				decodeByManual(e, name, c)
			}
			e.AllCold()
			e.PassesDeepCheck()
			e.Tierfs("rehydrate", "--off", e.BackingDir)
			e.Stop()
			for name, log := range e.Logs {
				if !bytes.Equal(e.Read(name), log) {
					t.Errorf("%s was rehydrated with other bytes", name)
				}
			}
		})
	}
}

// TestEncodingOnFullDisk turns compression and encryption on while the disk is completely full. The
// segments are still encrypted, uploaded and evicted.
func TestEncodingOnFullDisk(t *testing.T) {
	t.Parallel()
	e := fixture.EncodedOn(fixture.NewPlainIn(t, tiertest.SmallDisk(t, 5), fixture.FSStore(t), ""), "kafka")
	e.Mount()
	e.TierOut()
	e.Stop()
	sealed := []string{e.Seal(), e.Seal()}
	e.Must(tiertest.Fill(e.Path("fill")))
	if err := os.WriteFile(e.Path("one"), make([]byte, 4096), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("the disk takes a file: %v", err)
	}

	id := fixture.NewIdentity(t)
	e.Configure(fixture.Encoding{Identity: id.File, Compress: true})
	e.Mount()
	e.Evict()
	if s := e.Status(); s.Segments["remote"] != int64(1+len(sealed)) {
		t.Errorf("the segments are %v", s.Segments)
	}
	for _, name := range sealed {
		e.StoredAs(name, fixture.Encoding{Identity: id.File}) // there was no space for a spool file
	}
	e.AllCold()
	e.Must(os.WriteFile(e.View("one"), make([]byte, 4096), 0o600))
	e.Stop()
}
