package backing

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"testing"

	"github.com/tierfs/tierfs/internal/format/storefmt"
)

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
