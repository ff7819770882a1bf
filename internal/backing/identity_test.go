package backing

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The id of each format has the same value, and gets the current digits in place.
func TestRaiseFormat(t *testing.T) {
	want := Identity{ID: hexDigits + hexDigits, Name: "kafka-1"}
	for _, digits := range []string{hexDigits, "ghijklmnopqrstuv", "GHIJKLMNOPQRSTUV", "wxyzWXYZOPQRSTUV"} {
		dir := t.TempDir()
		state := openTest(t, dir)
		path := filepath.Join(dir, VolumeFile)
		if err := CreateJSON(state, VolumeFile, Identity{ID: digits + digits, Name: want.Name}); err != nil {
			t.Fatal(err)
		}
		before, _ := os.Stat(path)

		if err := RaiseFormat(state); err != nil {
			t.Fatal(err)
		}

		var got Identity
		if err := ReadJSON(state, VolumeFile, &got); err != nil || got != want {
			t.Errorf("%s: %+v, %v", digits, got, err)
		}
		text, _ := os.ReadFile(path)
		after, _ := os.Stat(path)
		if !strings.Contains(string(text), "wxyzWXYZOPQRSTUVwxyz") || !os.SameFile(before, after) {
			t.Errorf("%s: the file has %s, or is another inode", digits, text)
		}
		if version, err := ReadFormat(state); version != 5 || err != nil {
			t.Errorf("%s: version %d, %v", digits, version, err)
		}
	}
}

func TestLaterFormatIsRefused(t *testing.T) {
	state := openTest(t, t.TempDir())
	if err := CreateJSON(state, VolumeFile, Identity{ID: strings.Repeat("gA", 16), Name: "kafka-1"}); err != nil {
		t.Fatal(err)
	}
	var got Identity
	if err := ReadJSON(state, VolumeFile, &got); err != nil || got.Valid() || !got.HasNewerFormat() {
		t.Errorf("an id of a later version: %+v, %v", got, err)
	}
	if err := RaiseFormat(state); err == nil {
		t.Error("the id of a later version was changed")
	}

	if err := WriteJSON(state, FormatFile, formatFile{formatVersion + 1}); err != nil {
		t.Fatal(err)
	}
	if err := RaiseFormat(state); !errors.Is(err, ErrNewerFormat) {
		t.Errorf("a later version: %v", err)
	}
}
