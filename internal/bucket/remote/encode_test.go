package remote_test

import (
	"bytes"
	"errors"
	"math"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
)

// An encoded object never has other content than the segment had when its digest was computed.
func TestEncodeRefusesChangedContent(t *testing.T) {
	forEncodings(t, encodings(), func(t *testing.T, encoding uint32) {
		log := randomBytes(3000)
		for name, now := range map[string][]byte{"overwritten": append([]byte{^log[0]}, log[1:]...), "truncated": log[:2000]} {
			_, err := encode(t.Context(), withEncoding(t, bucket.Plain(nil), encoding), -1, log, log[:16], bytes.NewReader(now))
			if !errors.Is(err, remote.ErrChanged) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// Compression yields whenever it would not pay or needs space that the disk lacks. Encryption does
// not.
func TestCompressionYields(t *testing.T) {
	const size = 2 << 20
	for name, tc := range map[string]struct {
		mode       bucket.Mode
		log        []byte
		headroom   int64
		noSpoolDir bool
		compressed bool
		skipped    bool
	}{
		"off":                    {mode: bucket.CompressOff, log: text(size), headroom: math.MaxInt64},
		"auto":                   {mode: bucket.CompressAuto, log: text(size), headroom: math.MaxInt64, compressed: true},
		"auto, incompressible":   {mode: bucket.CompressAuto, log: randomBytes(size), headroom: math.MaxInt64},
		"auto, a part shrinks":   {mode: bucket.CompressAuto, log: append(randomBytes(size), text(size)...), headroom: math.MaxInt64, compressed: true},
		"always":                 {mode: bucket.CompressAlways, log: randomBytes(size), headroom: math.MaxInt64, compressed: true},
		"pressure":               {mode: bucket.CompressAlways, log: text(100), skipped: true},
		"the spool has no space": {mode: bucket.CompressAlways, log: text(size), headroom: size / 10, skipped: true},
		"no spool file":          {mode: bucket.CompressAlways, log: text(size), headroom: math.MaxInt64, noSpoolDir: true, skipped: true},
	} {
		t.Run(name, func(t *testing.T) {
			skipped, dir := false, tempDir(t)
			store := withEncoding(t, bucket.Plain(nil), remote.Encrypted).WithCompression(bucket.NewCompression(bucket.CompressionOptions{
				Mode: func(string) bucket.Mode { return tc.mode }, Headroom: func() int64 { return tc.headroom },
				Skipped: func(string, error) { skipped = true },
			}))
			if tc.noSpoolDir {
				dir = -1
			}
			e, err := encode(t.Context(), store, dir, tc.log, tc.log[:16], bytes.NewReader(tc.log))
			must(t, err)
			defer e.Close()
			if compressed := e.Marker.Encoding&remote.Compressed != 0; compressed != tc.compressed || skipped != tc.skipped || !remote.IsEncrypted(e.Marker) {
				t.Errorf("the encoding is %d; skipped is %v", e.Marker.Encoding, skipped)
			}
		})
	}
}

// The spool files of all open uploads count against the headroom, until the uploads are closed.
func TestSpoolsShareTheHeadroom(t *testing.T) {
	log := randomBytes(2 << 20)
	store := bucket.Plain(nil).WithCompression(bucket.NewCompression(bucket.CompressionOptions{
		Mode: func(string) bucket.Mode { return bucket.CompressAlways }, Headroom: func() int64 { return 3 << 20 },
	}))
	next := func(want uint32) *remote.Encoded {
		e, err := encode(t.Context(), store, tempDir(t), log, log[:16], bytes.NewReader(log))
		must(t, err)
		t.Cleanup(e.Close)
		if e.Marker.Encoding != want {
			t.Fatalf("the encoding is %d instead of %d", e.Marker.Encoding, want)
		}
		return e
	}
	first := next(remote.Compressed)
	next(remote.Plain)
	first.Close()
	next(remote.Compressed)
}
