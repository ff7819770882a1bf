package backing

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
)

func TestOnlyAttachedManifestsHaveVersion2(t *testing.T) {
	for version, reg := range map[int]bucket.Registration{1: {}, 2: {Shift: 5}} {
		b, err := bucket.EncodeManifest(bucket.Manifest{Registry: map[string]bucket.Registration{"i": reg}})
		r, errZip := gzip.NewReader(bytes.NewReader(b))
		if err = errors.Join(err, errZip); err != nil {
			t.Fatal(err)
		}
		var envelope struct{ Version int }
		m, err := bucket.DecodeManifest[bucket.Manifest](b)
		if err = errors.Join(err, json.NewDecoder(r).Decode(&envelope)); err != nil || envelope.Version != version || m.Registry["i"] != reg {
			t.Errorf("version %d, %+v, %v", envelope.Version, m.Registry, err)
		}
	}
}
