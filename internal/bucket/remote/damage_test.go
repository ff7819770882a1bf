package remote_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
)

func forEncodings(t *testing.T, encodings []uint32, test func(t *testing.T, encoding uint32)) {
	for _, encoding := range encodings {
		t.Run(fmt.Sprint("encoding ", encoding), func(t *testing.T) { test(t, encoding) })
	}
}

// Intact objects, tables and frames in the wrong place give an error, never wrong bytes.
func TestSwaps(t *testing.T) {
	forEncodings(t, encodings()[1:], func(t *testing.T, encoding uint32) {
		// The content is incompressible, so both uploads and all their frames have the same sizes.
		const size = 2 * codec.FrameSize
		both := randomBytes(2 * size)
		bare, store, s := upload(t, encoding, both[:size], both[:16])
		other := put(t, store, "p/other", both[size:], both[16:32])
		own, _ := bare.Bytes(s.Key())
		theirs, _ := bare.Bytes(other.Key())
		start, block := 0, codec.FrameSize+(len(own)-size-77)/2 // a frame with its headers
		if encoding&remote.Encrypted != 0 {
			start, block = codec.HeaderSize, 64<<10+16
		}
		theirSidecar, _ := bare.Bytes(other.Objects()[1].Key)
		bare.Corrupt(s.Objects()[1].Key, func([]byte) []byte { return theirSidecar })
		if _, err := s.ReadIndex(t.Context(), store); !errors.Is(err, remote.ErrCorrupt) {
			t.Errorf("the index of another upload: %v", err)
		}
		for name, object := range map[string][]byte{
			"object":     theirs,
			"frames":     slices.Concat(own[:start], own[start+block:][:block], own[start:][:block], own[start+2*block:]),
			"one frame":  slices.Concat(own[:start], theirs[start:][:block], own[start+block:]),
			"table":      slices.Concat(theirs[:start], own[start:start+2*block], theirs[start+2*block:]),
			"truncation": own[:start+2*block],
		} {
			bare.Corrupt(s.Key(), func([]byte) []byte { return slices.Clone(object) })
			_, err := s.Reader(store).ReadRange(t.Context(), 0, size)
			if !errors.Is(err, remote.ErrCorrupt) && !errors.Is(err, objstore.ErrRange) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// The sidecar object's copy of the table keeps a segment readable whose own table is damaged.
func TestTableInSidecar(t *testing.T) {
	forEncodings(t, encodings()[1:], func(t *testing.T, encoding uint32) {
		log := text(1000)
		bare, store, s := upload(t, encoding, log, log[:16])
		bare.Corrupt(s.Key(), func(b []byte) []byte {
			if encoding == remote.Compressed {
				b[len(b)-1]++
			} else {
				b[0]++
			}
			return b
		})
		if got, err := s.Reader(store).ReadRange(t.Context(), 0, 1000); err != nil || !bytes.Equal(got, log) {
			t.Errorf("read %d bytes, %v", len(got), err)
		}
		if err := s.CheckDecodable(t.Context(), store, nil); !errors.Is(err, remote.ErrCorrupt) {
			t.Errorf("the segment may be evicted: %v", err)
		}
	})
}

// Only a chunk shows that age's nonce is damaged, so the second try uses the sidecar object's copy.
func TestDamagedNonce(t *testing.T) {
	log := text(1000)
	bare, store, s := upload(t, remote.Encrypted, log, log[:16])
	bare.Corrupt(s.Key(), func(b []byte) []byte { b[codec.HeaderSize-1]++; return b })
	r := s.Reader(store)
	_, first := r.ReadRange(t.Context(), 0, 1000)
	if got, err := r.ReadRange(t.Context(), 0, 1000); !errors.Is(first, remote.ErrCorrupt) || !bytes.Equal(got, log) {
		t.Errorf("the first try: %v; the second: %d bytes, %v", first, len(got), err)
	}
	if err := s.CheckDecodable(t.Context(), store, nil); !errors.Is(err, remote.ErrCorrupt) {
		t.Errorf("the segment may be evicted: %v", err)
	}
}

// After an eviction, the first read of a segment takes one GET. A lost or damaged local table costs
// only further GETs, once.
func TestLocalTables(t *testing.T) {
	forEncodings(t, encodings(), func(t *testing.T, encoding uint32) {
		ctx, log := t.Context(), text(3*codec.FrameSize)
		bare, store, s := upload(t, encoding, log, log[:16])
		tables := &remote.Tables{StateDir: tempDir(t), MayWrite: func() bool { return true }}
		firstRead := func(s remote.Segment, log []byte) (gets int) {
			o := remote.Cache{Store: store, Tables: tables}.Object(s)
			before, got := bare.Count("get"), new(bytes.Buffer)
			body, err := o.Get(ctx, bare, 300_000, 4096)
			must(t, err)
			if _, err := got.ReadFrom(body); err != nil || !bytes.Equal(got.Bytes(), log[300_000:][:4096]) {
				t.Fatalf("read %d wrong bytes, %v", got.Len(), err)
			}
			must(t, body.Close())
			return bare.Count("get") - before
		}
		must(t, s.CheckDecodable(ctx, store, tables))
		if gets := firstRead(s, log); gets != 1 {
			t.Errorf("the first read after the eviction took %d GETs", gets)
		}
		tables.Remove(s.Marker)
		if without, again := firstRead(s, log), firstRead(s, log); without == 1 || again != 1 {
			t.Errorf("a read without the table took %d GETs, and the next one %d", without, again)
		}
		// Both uploads have the same id, so the local table is that of the first.
		firstRead(put(t, store, "p/other", log[1:], log[:16]), log[1:])
	})
}

// Without its key an upload is unreadable, but it is not taken for damaged.
func TestWrongKey(t *testing.T) {
	log := text(1000)
	bare, store, s := upload(t, remote.Encrypted, log, log[:16])
	for name, keyless := range map[string]objstore.Store{"no key": bare, "another key": withEncoding(t, bucket.Plain(bare), remote.Encrypted)} {
		_, read := s.Reader(bucket.Plain(keyless)).ReadRange(t.Context(), 0, 10)
		_, verify := s.Verify(t.Context(), bucket.Plain(keyless))
		_, index := s.VerifyIndex(t.Context(), bucket.Plain(keyless))
		_, _, original := s.Original(t.Context(), bucket.Plain(keyless))
		for i, err := range []error{read, verify, index, original, s.CheckDecodable(t.Context(), bucket.Plain(keyless), nil)} {
			if !errors.Is(err, codec.ErrKey) || errors.Is(err, objstore.ErrChecksum) {
				t.Errorf("%s, call %d: %v", name, i, err)
			}
		}
	}
	h := remote.NewHasher(store)
	_, _ = h.Write(log)
	if s.Marker.LogHash == h.Digest() || !s.HasDigest(store, h.Digest()) || s.HasDigest(store, s.Marker.LogHash) {
		t.Error("the marker's digest is not keyed")
	}
}

// The broker's user may have made .tierfs before the first mount.
func TestLinkedTablesAreNotUsed(t *testing.T) {
	forEncodings(t, encodings(), func(t *testing.T, encoding uint32) {
		log := text(codec.FrameSize)
		_, store, s := upload(t, encoding, log, log[:16])
		tables := &remote.Tables{StateDir: tempDir(t), MayWrite: func() bool { return true }}
		outside := t.TempDir()
		file := filepath.Join(outside, s.Marker.UploadID.String())
		must(t, os.WriteFile(file, []byte("private"), 0o600))
		must(t, unix.Symlinkat(outside, tables.StateDir, "tables"))

		must(t, s.CheckDecodable(t.Context(), store, tables))
		tables.Remove(s.Marker)
		if got, err := os.ReadFile(file); string(got) != "private" {
			t.Errorf("the file outside has %d bytes, %v", len(got), err)
		}
	})
}
