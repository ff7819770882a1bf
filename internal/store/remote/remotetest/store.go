package remotetest

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/format/bucket"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/objstore/sim"
)

// Number is the encoding number of Frames, from the range that markers reserve for tests.
const Number uint32 = 1 << 31

// NewFrames returns the encoding for a store. Successive uploads get the encodings of cycle in turn,
// which are remote.Plain or Number.
func NewFrames(cycle ...uint32) *Frames { return &Frames{cycle: cycle} }

// Number implements bucket.TestEncoding.
func (*Frames) Number() uint32 { return Number }

// Use implements bucket.TestEncoding.
func (f *Frames) Use() bool { return f.cycle[int(f.uploads.Add(1)-1)%len(f.cycle)] == Number }

// Decode returns the content of a whole object in the encoding Frames.
func Decode(object []byte) ([]byte, error) {
	read := func(off, n int64) ([]byte, error) { return object[off : off+n], nil }
	d, err := new(Frames).Open(read, int64(len(object)))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(d.Decode(bytes.NewReader(object), 0, d.Size()))
}

// Count returns the numbers of plain and of encoded segments in a store. It fails the test unless
// every encoded object decodes to its segment.
func Count(t testing.TB, store *sim.Store) (plain, encoded int) {
	t.Helper()
	for _, key := range store.Keys() {
		if strings.HasSuffix(key, storefmt.LogSuffix) {
			if IsEncoded(t, store, key) {
				encoded++
			} else {
				plain++
			}
		}
	}
	return plain, encoded
}

// IsEncoded is Count for the segment with one key.
func IsEncoded(t testing.TB, store *sim.Store, key string) bool {
	t.Helper()
	info, err := store.Head(context.Background(), key)
	if err != nil {
		t.Error(err)
		return false
	}
	rec, err := remote.MarkerOf(bucket.Plain(store).WithTestEncoding(new(Frames)), info.Metadata)
	if err != nil {
		t.Errorf("%s: %v", key, err)
	}
	if rec.Encoding == remote.Plain {
		return false
	}
	object, _ := store.Bytes(key)
	content, err := Decode(object)
	if err != nil || xxh3.Hash128(content).Bytes() != rec.LogHash {
		t.Errorf("%s does not decode to its segment: %v", key, err)
	}
	return true
}
