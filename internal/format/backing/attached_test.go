package backing

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/format/storefmt"
)

func TestFormatsBeyondTheDigits(t *testing.T) {
	dir := t.TempDir()
	state, id := openTest(t, dir), Identity{ID: "0123456789abcdef0123456789abcdef", Name: "kafka-1"}
	err := errors.Join(CreateJSON(state, VolumeFile, id), RaiseFormat(state, AttachFormat), RaiseFormat(state, SharedFormat))
	b, _ := os.ReadFile(filepath.Join(dir, VolumeFile))
	if err != nil || !bytes.Contains(b, []byte("wxyz")) { // digits that no released version knows
		t.Fatalf("%s, %v", b, err)
	}
	if err := ReplaceIdentity(state, id, CloneFormat); err != nil {
		t.Fatal(err)
	}
	if format, err := ReadFormat(state); format != AttachFormat || err != nil {
		t.Errorf("after a fork: %d, %v", format, err)
	}
	if err := WriteJSON(state, FormatFile, formatFile{latestFormat + 1}); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadFormat(state); !errors.Is(err, ErrNewerFormat) {
		t.Errorf("a later version: %v", err)
	}
}

func TestOnlyAttachedManifestsHaveVersion2(t *testing.T) {
	for version, reg := range map[int]storefmt.Registration{1: {}, 2: {Shift: 5}} {
		b, err := storefmt.EncodeManifest(storefmt.Manifest{Registry: map[string]storefmt.Registration{"i": reg}})
		r, errZip := gzip.NewReader(bytes.NewReader(b))
		if err = errors.Join(err, errZip); err != nil {
			t.Fatal(err)
		}
		var envelope struct{ Version int }
		m, err := storefmt.DecodeManifest[storefmt.Manifest](b)
		if err = errors.Join(err, json.NewDecoder(r).Decode(&envelope)); err != nil || envelope.Version != version || m.Registry["i"] != reg {
			t.Errorf("version %d, %+v, %v", envelope.Version, m.Registry, err)
		}
	}
}
