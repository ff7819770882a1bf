package backing

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/marker"
)

// Each format version is refused by the versions of tierfs that do not know it, encodes the same
// id, and is never lowered.
func TestFormatVersions(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, VolumeFile)
	state := openTest(t, dir)
	id := Identity{ID: "0123456789abcdef0123456789abcdef", Name: "kafka-1", Shares: true}
	if err := CreateJSON(state, VolumeFile, id); err != nil {
		t.Fatal(err)
	}
	for _, format := range []FormatVersion{BaseFormat, FlagsFormat, SharedFormat, FlagsFormat, CloneFormat, SharedFormat} {
		before, _ := ReadFormat(state)
		if err := RaiseFormat(state, format); err != nil {
			t.Fatal(err)
		}
		now, err := ReadFormat(state)
		if err != nil || now != max(before, format) {
			t.Errorf("form %d after %d and %d, %v", now, before, format, err)
		}
		var got Identity
		if err := ReadJSON(state, VolumeFile, &got); err != nil || got != id || !got.Valid() || got.HasNewerFormat() {
			t.Errorf("form %d says %+v, %v", format, got, err)
		}
	}
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(strings.Replace(string(b), "wxy", "gAy", 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	var got Identity
	if err := ReadJSON(state, VolumeFile, &got); err != nil || got.Valid() || !got.HasNewerFormat() {
		t.Errorf("an id of a later version: %+v, %v", got, err)
	}
	if err := RaiseFormat(state, FlagsFormat); err == nil {
		t.Error("the id of a later version was changed")
	}
}

// Each kind of marker requires the format version that introduced it.
func TestRequiredFormat(t *testing.T) {
	for flags, want := range map[uint16]FormatVersion{0: BaseFormat, marker.FlagSidecar: FlagsFormat, marker.FlagSidecar | marker.FlagShared: SharedFormat} {
		if got := RequiredFormat(marker.Marker{Flags: flags}); got != want {
			t.Errorf("flags %d: form %d, want %d", flags, got, want)
		}
	}
}
