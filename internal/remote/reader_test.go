package remote_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
	"testing/iotest"

	"github.com/tierfs/tierfs/internal/remote"
	"github.com/tierfs/tierfs/internal/remote/remotetest"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/sim"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

// encode returns the marker and the objects of a segment with an index.
func encode(ctx context.Context, store objstore.Store, log, index []byte, from io.ReaderAt) (marker.Record, []remote.Body, error) {
	h := remote.NewHasher()
	_, _ = h.Write(log)
	rec := marker.Record{Size: int64(len(log)), LogHash: h.Digest(), Incarnation: marker.NewIncarnation(), UploadID: 1}
	return remote.Encode(ctx, store, rec, remote.Content{
		Log: h.Body(from, rec.Size), Index: &remote.SidecarFile{Suffix: ".index", Size: int64(len(index)), R: bytes.NewReader(index)},
	})
}

// upload stores a segment with an index in a new store.
func upload(t *testing.T, encoding uint32, log, index []byte) (*sim.Store, objstore.Store, remote.Segment) {
	t.Helper()
	bare := sim.New(sim.Options{})
	store := remote.WithEncodings(bare, new(remotetest.Frames).Encodings(encoding))
	rec, bodies, err := encode(t.Context(), store, log, index, bytes.NewReader(log))
	must(t, err)
	s := remote.Segment{Stem: "p/s", Record: rec}
	for _, b := range bodies {
		must(t, store.Put(t.Context(), s.Stem+b.Suffix, b.Body, objstore.PutOptions{Metadata: remote.Metadata(rec)}))
	}
	return bare, store, s
}

// The marker describes the stored objects, whether they are larger or smaller than their content,
// and every range of the segment takes one GET.
func TestUploadAndRead(t *testing.T) {
	const size = 5 * remotetest.FrameSize
	for name, tc := range map[string]struct {
		encoding uint32
		content  []byte
		grows    int // the sign of the change in size
	}{
		"plain":   {remote.Plain, randomBytes(size), 0},
		"larger":  {remotetest.Number, randomBytes(size), 1},
		"smaller": {remotetest.Number, append(make([]byte, size-3), "end"...), -1},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, log := t.Context(), tc.content
			bare, store, s := upload(t, tc.encoding, log, log[:4000])
			if stored := remote.StoredSize(s.Record); cmp.Compare(stored, size) != tc.grows {
				t.Errorf("%d bytes are stored as %d", size, stored)
			}
			for _, o := range s.Objects() {
				info, err := store.Head(ctx, o.Key)
				must(t, err)
				if rec, err := remote.RecordOf(store, info.Metadata); !o.Fits(info.Size) || rec != s.Record || err != nil {
					t.Errorf("%+v has %d bytes and the marker %+v, %v", o, info.Size, rec, err)
				}
			}
			if index, err := s.ReadIndex(ctx, store); err != nil || !bytes.Equal(index, log[:4000]) {
				t.Errorf("the index has %d bytes, %v", len(index), err)
			}
			r := s.Reader(store)
			for i, at := range [][2]int64{{0, size}, {0, 1}, {size - 1, 1}, {remotetest.FrameSize - 1, 2}, {remotetest.FrameSize, remotetest.FrameSize}} {
				before := bare.Count("get")
				body, err := r.GetRange(ctx, at[0], at[1])
				must(t, err)
				must(t, iotest.TestReader(body, log[at[0]:at[0]+at[1]]))
				must(t, body.Close())
				if gets := bare.Count("get") - before; gets != 1 && (i > 0 || tc.encoding == remote.Plain) {
					t.Errorf("the range %v took %d GETs", at, gets)
				}
			}
			if _, err := r.GetRange(ctx, size-1, 2); !errors.Is(err, objstore.ErrRange) {
				t.Errorf("a range beyond the end: %v", err)
			}
		})
	}
}

// fixedBody is a store that responds to every GET with the same body.
type fixedBody struct {
	objstore.Store
	body io.ReadCloser
}

func (s fixedBody) GetRange(context.Context, string, int64, int64) (io.ReadCloser, error) {
	return s.body, nil
}

// Nothing stands between a plain object's response body and its reader, so no byte is copied.
func TestPlainReadsAreDirect(t *testing.T) {
	store := fixedBody{body: io.NopCloser(new(bytes.Reader))}
	s := remote.Segment{Stem: "p/s", Record: marker.Record{Size: 10}}
	if body, err := s.Reader(store).GetRange(t.Context(), 0, 10); body != store.body || err != nil {
		t.Errorf("the body is a %T, %v", body, err)
	}
	if (remote.Cache{Store: store}).Object(s).Get != nil {
		t.Error("the chunk cache does not read the store directly")
	}
}

// A flipped bit anywhere in an encoded upload is reported as damage, and never yields wrong bytes.
func TestFlippedBits(t *testing.T) {
	ctx := t.Context()
	bare, store, s := upload(t, remotetest.Number, randomBytes(remotetest.FrameSize+50), randomBytes(16))
	for _, o := range s.Objects() {
		verify := s.VerifyIndex
		if o == s.Log() {
			verify = s.Verify
		}
		object, _ := bare.Bytes(o.Key)
		for i := range object {
			flip := func(b []byte) []byte { b[i] ^= 4; return b }
			bare.Corrupt(o.Key, flip)
			if intact, err := verify(ctx, store); intact || err != nil {
				t.Fatalf("%s, byte %d: intact is %v, %v", o.Key, i, intact, err)
			}
			if _, err := s.Reader(store).ReadRange(ctx, 0, s.Record.Size); errors.Is(err, remote.ErrCorrupt) != (o == s.Log()) {
				t.Fatalf("%s, byte %d: a read of the segment returned %v", o.Key, i, err)
			}
			bare.Corrupt(o.Key, flip)
		}
		if intact, err := verify(ctx, store); !intact || err != nil {
			t.Errorf("%s is not intact after its repair: %v", o.Key, err)
		}
	}
}

// A store without an upload's encoding returns no stored byte as if it were the segment's.
func TestUnknownEncoding(t *testing.T) {
	bare, _, s := upload(t, remotetest.Number, randomBytes(100), randomBytes(16))
	_, read := s.Reader(bare).GetRange(t.Context(), 0, 10)
	_, sidecar := s.ReadIndex(t.Context(), bare)
	_, evict := s.Required(bare)
	_, metadata := remote.RecordOf(bare, remote.Metadata(s.Record))
	for i, err := range []error{read, sidecar, evict, metadata} {
		if !errors.Is(err, remote.ErrLaterObject) {
			t.Errorf("call %d: %v", i, err)
		}
	}
}

// An encoded object never has other content than the segment had when its digest was computed.
func TestEncodeRefusesChangedContent(t *testing.T) {
	store := remote.WithEncodings(nil, new(remotetest.Frames).Encodings(remotetest.Number))
	log := randomBytes(3000)
	for name, now := range map[string][]byte{"overwritten": append([]byte{^log[0]}, log[1:]...), "truncated": log[:2000]} {
		if _, _, err := encode(t.Context(), store, log, log[:16], bytes.NewReader(now)); !errors.Is(err, remote.ErrChanged) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
