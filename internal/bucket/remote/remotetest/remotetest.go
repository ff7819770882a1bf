// Package remotetest mixes compressed and plain uploads in one store. Code that takes a compressed
// object for its segment fails with them.
package remotetest

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// Cycle gives successive uploads the encodings in turn, which are remote.Plain or remote.Compressed.
func Cycle(encodings ...uint32) *bucket.Compression {
	var uploads atomic.Int64
	return bucket.NewCompression(bucket.CompressionOptions{Mode: func(string) bucket.Mode {
		if encodings[int(uploads.Add(1)-1)%len(encodings)] == remote.Plain {
			return bucket.CompressOff
		}
		return bucket.CompressAlways
	}})
}

// Count returns the numbers of plain and of compressed segments in a store. It fails the test unless
// every compressed object decodes to its segment.
func Count(t testing.TB, store *sim.Store) (plain, compressed int) {
	t.Helper()
	decoder, err := zstd.NewReader(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer decoder.Close()

	for _, key := range store.Keys() {
		if !strings.HasSuffix(key, bucket.LogSuffix) {
			continue
		}
		info, err := store.Head(context.Background(), key)
		if err != nil {
			t.Fatal(err)
		}
		rec, err := remote.MarkerOf(info.Metadata)
		if err != nil {
			t.Fatalf("%s: %v", key, err)
		}
		if rec.Encoding == remote.Plain {
			plain++
			continue
		}

		compressed++
		object, _ := store.Bytes(key)
		content, err := decoder.DecodeAll(object, nil)
		if err != nil || xxh3.Hash128(content).Bytes() != rec.LogHash {
			t.Errorf("%s does not decode to its segment: %v", key, err)
		}
	}
	return plain, compressed
}
