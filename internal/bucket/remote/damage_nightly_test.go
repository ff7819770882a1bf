//go:build nightly

package remote_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket/remote"
)

// A flipped bit anywhere in an encoded upload never yields wrong bytes, and is not taken for a wrong
// key. Verification finds it, unless it is in one of the few bits that zstd's decoders ignore.
func TestFlippedBits(t *testing.T) {
	forEncodings(t, encodings(), func(t *testing.T, encoding uint32) {
		ctx, log := t.Context(), text(200)
		bare, store, s := upload(t, encoding, log, randomBytes(16))
		ignored, step := 0, 1
		if encoding == remote.Compressed|remote.Encrypted {
			step = 7 // each layer has been tested alone
		}
		for _, o := range s.Objects() {
			verify := s.VerifyIndex
			if o == s.Log() {
				verify = s.Verify
			}
			object, _ := bare.Bytes(o.Key)
			for i := 0; i < len(object); i += step {
				flip := func(b []byte) []byte { b[i] ^= 1 << (i % 8); return b }
				bare.Corrupt(o.Key, flip)
				intact, err := verify(ctx, store)
				if err != nil || (intact && encoding != remote.Compressed) {
					t.Fatalf("%s, byte %d: intact is %v, %v", o.Key, i, intact, err)
				} else if intact {
					ignored++
				}
				got, err := s.Reader(store).ReadRange(ctx, 0, s.Marker.Size)
				if (err == nil && !bytes.Equal(got, log)) || (err != nil && (!errors.Is(err, remote.ErrCorrupt) || o != s.Log() || intact)) {
					t.Fatalf("%s, byte %d: a read of the segment returned %d bytes, %v", o.Key, i, len(got), err)
				}
				bare.Corrupt(o.Key, flip)
			}
			if intact, err := verify(ctx, store); !intact || err != nil || ignored > 8 {
				t.Errorf("%s after its repair: intact is %v, %v; %d flips were not found", o.Key, intact, err, ignored)
			}
		}
	})
}
