package source

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/marker"
)

// Each form of an identity is refused by the versions that do not know it, says the same to this one, and is never taken back.
func TestForms(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, VolumeFile)
	state := openTest(t, dir)
	id := Identity{ID: "0123456789abcdef0123456789abcdef", Name: "kafka-1", Shares: true}
	if err := CreateJSON(state, VolumeFile, id); err != nil {
		t.Fatal(err)
	}
	for _, form := range []Form{FirstForm, FlagsForm, SharedForm, FlagsForm, CloneForm, SharedForm} {
		before, _ := ReadForm(state)
		if err := RaiseForm(state, form); err != nil {
			t.Fatal(err)
		}
		now, err := ReadForm(state)
		if err != nil || now != max(before, form) {
			t.Errorf("form %d after %d and %d, %v", now, before, form, err)
		}
		var got Identity
		if err := ReadJSON(state, VolumeFile, &got); err != nil || got != id || !got.Valid() || got.Later() {
			t.Errorf("form %d says %+v, %v", form, got, err)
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
	if err := ReadJSON(state, VolumeFile, &got); err != nil || got.Valid() || !got.Later() {
		t.Errorf("an id of a later version: %+v, %v", got, err)
	}
	if err := RaiseForm(state, FlagsForm); err == nil {
		t.Error("the id of a later version was changed")
	}
}

// A volume has the form that its latest record needs.
func TestFormOf(t *testing.T) {
	for flags, want := range map[uint16]Form{0: FirstForm, marker.FlagSide: FlagsForm, marker.FlagSide | marker.FlagShared: SharedForm} {
		if got := FormOf(marker.Record{Flags: flags}); got != want {
			t.Errorf("flags %d: form %d, want %d", flags, got, want)
		}
	}
}
