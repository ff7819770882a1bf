package remote_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"testing"
	"testing/iotest"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/marker"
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

// text returns n bytes that compress to less than half.
func text(n int) []byte {
	b := randomBytes(n)
	for i := range b {
		b[i] = "abcd"[b[i]%4]
	}
	return b
}

// encode returns the marker and the objects of a segment with an index.
func encode(ctx context.Context, store *bucket.Bucket, spoolDir int, log, index []byte, from io.ReaderAt) (*remote.Encoded, error) {
	h := remote.NewHasher(store)
	_, _ = h.Write(log)
	rec := marker.Marker{Size: int64(len(log)), LogHash: h.Digest(), Incarnation: marker.NewIncarnation(), UploadID: 1}
	key, err := store.Keys().Active(ctx)
	if err != nil {
		return nil, err
	}
	c := remote.Content{
		Log: h.Body(from, rec.Size), Index: &remote.SidecarFile{Suffix: ".index", Size: int64(len(index)), R: bytes.NewReader(index)},
		Key: key, SpoolDir: spoolDir,
	}
	return remote.Encode(ctx, store, c.Describe(rec), c)
}

// encodings are all but Plain.
func encodings() []uint32 {
	return []uint32{remote.Compressed, remote.Encrypted, remote.Compressed | remote.Encrypted}
}

// withEncoding returns a store whose uploads get an encoding.
func withEncoding(t *testing.T, store *bucket.Bucket, encoding uint32) *bucket.Bucket {
	if encoding&remote.Compressed != 0 {
		always := func(string) bucket.Mode { return bucket.CompressAlways }
		store = store.WithCompression(bucket.NewCompression(bucket.CompressionOptions{Mode: always}))
	}
	if encoding&remote.Encrypted != 0 {
		key, err := codec.NewKey()
		must(t, err)
		store = store.WithKeys(codec.StaticKeys{key})
	}
	return store
}

func tempDir(t *testing.T) int {
	dir, err := os.Open(t.TempDir())
	must(t, err)
	t.Cleanup(func() { dir.Close() })
	return int(dir.Fd())
}

// upload stores a segment with an index in a new store.
func upload(t *testing.T, encoding uint32, log, index []byte) (*sim.Store, *bucket.Bucket, remote.Segment) {
	t.Helper()
	bare := sim.New(sim.Options{})
	store := withEncoding(t, bucket.Plain(bare), encoding)
	s := put(t, store, "p/s", log, index)
	if s.Marker.Encoding != encoding {
		t.Fatalf("the upload has encoding %d instead of %d", s.Marker.Encoding, encoding)
	}
	return bare, store, s
}

func put(t *testing.T, store *bucket.Bucket, stem string, log, index []byte) remote.Segment {
	t.Helper()
	e, err := encode(t.Context(), store, tempDir(t), log, index, bytes.NewReader(log))
	must(t, err)
	defer e.Close()
	for _, b := range e.Bodies {
		must(t, storetest.ErrOf(store.Put(t.Context(), stem+b.Suffix, b.Body, objstore.PutOptions{Metadata: remote.Metadata(e.Marker)})))
	}
	return remote.Segment{Stem: stem, Marker: e.Marker}
}

// The marker describes the stored objects, whether they are larger or smaller than their content,
// and every range of the segment takes one GET.
func TestUploadAndRead(t *testing.T) {
	const size = 2*codec.FrameSize + 7
	for name, tc := range map[string]struct {
		encoding uint32
		content  []byte
		grows    int // the sign of the change in size
	}{
		"plain":                {remote.Plain, randomBytes(size), 0},
		"zstd":                 {remote.Compressed, text(size), -1},
		"age":                  {remote.Encrypted, text(size), 1},
		"both":                 {remote.Compressed | remote.Encrypted, text(size), -1},
		"both, incompressible": {remote.Compressed | remote.Encrypted, randomBytes(size), 1},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, log := t.Context(), tc.content
			bare, store, s := upload(t, tc.encoding, log, log[:4000])
			if stored := remote.StoredSize(s.Marker); cmp.Compare(stored, size) != tc.grows {
				t.Errorf("%d bytes are stored as %d", size, stored)
			}
			for _, o := range s.Objects() {
				info, err := store.Head(ctx, o.Key)
				must(t, err)
				if rec, err := remote.MarkerOf(info.Metadata); !o.Fits(info.Size) || rec != s.Marker || err != nil {
					t.Errorf("%+v has %d bytes and the marker %+v, %v", o, info.Size, rec, err)
				}
			}
			if index, err := s.ReadIndex(ctx, store); err != nil || !bytes.Equal(index, log[:4000]) {
				t.Errorf("the index has %d bytes, %v", len(index), err)
			}
			r := s.Reader(store)
			for i, at := range [][2]int64{{0, size}, {0, 1}, {size - 1, 1}, {codec.FrameSize - 1, 2}, {codec.FrameSize, codec.FrameSize}} {
				before := bare.Count("get")
				body, err := r.GetRange(ctx, at[0], at[1])
				must(t, err)
				if got, err := io.ReadAll(iotest.HalfReader(body)); err != nil || !bytes.Equal(got, log[at[0]:at[0]+at[1]]) {
					t.Errorf("the range %v has %d wrong bytes, %v", at, len(got), err)
				}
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
	s := remote.Segment{Stem: "p/s", Marker: marker.Marker{Size: 10}}
	if body, err := s.Reader(bucket.Plain(store)).GetRange(t.Context(), 0, 10); body != store.body || err != nil {
		t.Errorf("the body is a %T, %v", body, err)
	}
	if (remote.Cache{Store: bucket.Plain(store)}).Object(s).Get != nil {
		t.Error("the chunk cache does not read the store directly")
	}
}

// An upload in a later encoding returns no stored byte as if it were the segment's.
func TestUnknownEncoding(t *testing.T) {
	bare, _, s := upload(t, remote.Compressed, randomBytes(100), randomBytes(16))
	s.Marker.Encoding = 4
	_, read := s.Reader(bucket.Plain(bare)).GetRange(t.Context(), 0, 10)
	_, sidecar := s.ReadIndex(t.Context(), bucket.Plain(bare))
	_, metadata := remote.MarkerOf(remote.Metadata(s.Marker))
	for i, err := range []error{read, sidecar, s.CheckDecodable(t.Context(), bucket.Plain(bare), nil), metadata} {
		if !errors.Is(err, remote.ErrNewerObject) {
			t.Errorf("call %d: %v", i, err)
		}
	}
}
