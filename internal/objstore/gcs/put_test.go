package gcs_test

import (
	"bytes"
	"context"
	"errors"
	"hash/crc32"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/gcs/gcstest"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// TestPutNowhere uploads to a bucket that does not exist.
func TestPutNowhere(t *testing.T) {
	s := open(t, location.GCS{Bucket: "none", Endpoint: gcstest.Start(t).Endpoint})
	wantErr(t, storetest.ErrOf(s.Put(t.Context(), "k", body(1, 10), absent)), objstore.ErrConfig)
}

// changing is a source that returns the declared bytes on the first pass, and the result of later
// afterwards.
type changing struct {
	data  []byte
	later func(p []byte, off int64) (int, error)

	mu   sync.Mutex
	read int64 // guarded by mu
}

func (c *changing) ReadAt(p []byte, off int64) (int, error) {
	c.mu.Lock()
	first := c.read < int64(len(c.data))
	c.mu.Unlock()
	if !first {
		return c.later(p, off)
	}
	n, err := bytes.NewReader(c.data).ReadAt(p, off)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.read += int64(n)
	return n, err
}

// A rate-limited body is sent once, and the pass that computes its checksum does not count as
// sending.
func TestPutLimited(t *testing.T) {
	srv := gcstest.Start(t)
	s := open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: srv.Endpoint})
	b := body(3, 1_000_000)
	sent := &changing{data: bytes.Repeat([]byte{3}, 1_000_000), later: func([]byte, int64) (int, error) {
		return 0, errors.New("read for the second time")
	}}
	b.R, b.Unlimited = sent, b.R
	if _, err := s.Put(t.Context(), "k", b, absent); err != nil {
		t.Error(err)
	}
}

const streamed = 2 << 20

// later is the ReadAt of a body while it is sent; data is what it was before.
type later func(data, p []byte, off int64) (int, error)

// sending returns a body that is read through f while it is sent.
func sending(f later) objstore.Body {
	data := bytes.Repeat([]byte{3}, streamed)
	b := objstore.BytesBody(data)
	b.R = &changing{data: data, later: func(p []byte, off int64) (int, error) { return f(data, p, off) }}
	return b
}

// If a body fails or changes while it is sent, nothing is stored and the old object stays.
// Detecting a partial upload does not depend on the store's checksums.
func TestPutStream(t *testing.T) {
	t.Run("enforced", func(t *testing.T) { putStream(t, gcstest.Start(t), true) })
	t.Run("ignored", func(t *testing.T) {
		srv := gcstest.Start(t)
		srv.IgnoreChecksums()
		putStream(t, srv, false)
	})
}

func putStream(t *testing.T, srv *gcstest.Server, enforced bool) {
	errDisk := errors.New("disk failed")
	for name, c := range map[string]struct {
		later func(cancel func()) later
		want  error
	}{
		"source_fails": {func(func()) later {
			return func(data, p []byte, off int64) (int, error) {
				if off > streamed/2 {
					return 0, errDisk
				}
				return copy(p, data[off:]), nil
			}
		}, errDisk},
		"source_fails_at_once": {func(func()) later {
			return func(_, _ []byte, _ int64) (int, error) { return 0, errDisk }
		}, errDisk},
		"source_shrinks": {func(func()) later {
			return func(data, p []byte, off int64) (int, error) { return bytes.NewReader(data[:streamed/2]).ReadAt(p, off) }
		}, objstore.ErrInvalid},
		"source_changes": {func(func()) later {
			return func(data, p []byte, off int64) (int, error) {
				n := copy(p, data[off:])
				if off > streamed/2 {
					p[0] ^= 1
				}
				return n, nil
			}
		}, objstore.ErrChecksum},
		"canceled": {func(cancel func()) later {
			return func(data, p []byte, off int64) (int, error) {
				if off > streamed/2 {
					cancel()
					return 0, errDisk
				}
				return copy(p, data[off:]), nil
			}
		}, context.Canceled},
	} {
		if name == "source_changes" && !enforced {
			continue
		}
		t.Run(name, func(t *testing.T) {
			s := open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: srv.Endpoint})
			if _, err := s.Put(t.Context(), "old", body(9, 10), objstore.PutOptions{}); err != nil {
				t.Fatal(err)
			}
			for key, opts := range map[string]objstore.PutOptions{"old": {}, "new": {}, "absent": absent} {
				ctx, cancel := context.WithCancel(t.Context())
				wantErr(t, storetest.ErrOf(s.Put(ctx, key, sending(c.later(cancel)), opts)), c.want)
				cancel()
			}
			page, err := s.List(t.Context(), "", "", objstore.ListOptions{})
			if err != nil || len(page.Objects) != 1 || page.Objects[0].Size != 10 {
				t.Errorf("the store contains %+v, %v", page.Objects, err)
			}
		})
	}
}

// A half-sent object is not visible.
func TestPutHidden(t *testing.T) {
	srv := gcstest.Start(t)
	s := open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: srv.Endpoint})
	half, finish := make(chan struct{}), make(chan struct{})
	var once sync.Once
	b := sending(func(data, p []byte, off int64) (int, error) {
		if off > streamed/2 {
			once.Do(func() { close(half); <-finish })
		}
		return copy(p, data[off:]), nil
	})
	done := make(chan error, 1)
	go func() { done <- storetest.ErrOf(s.Put(t.Context(), "k", b, objstore.PutOptions{})) }()
	<-half
	_, err := s.Head(t.Context(), "k")
	close(finish)
	wantErr(t, err, objstore.ErrNotFound)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if got, err := read(t.Context(), s, "k", 0, streamed); err != nil || len(got) != streamed {
		t.Fatalf("%d bytes, %v", len(got), err)
	}
}

// A store that ignores checksums is detected, and every upload is then read back.
func TestIgnoredChecksums(t *testing.T) {
	srv := gcstest.Start(t)
	srv.IgnoreChecksums()
	s := open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: srv.Endpoint})
	r, err := objstore.Probe(t.Context(), s, "p")
	if err != nil || r.Features != (objstore.Features{ReturnsChecksum: true, ConditionalPut: true, Metadata: true}) {
		t.Fatalf("%+v, %v", r.Features, err)
	}
	b := sending(func(data, p []byte, off int64) (int, error) {
		n := copy(p, data[off:])
		p[0] ^= 1
		return n, nil
	})
	if _, err := s.Put(t.Context(), "k", b, objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	wantErr(t, objstore.Verify(t.Context(), s, "k", b, r.Features, false), objstore.ErrChecksum)
}

// A server that stops reading does not block a Put beyond the end of its context.
func TestPutCanceledWhileBlocked(t *testing.T) {
	srv := gcstest.Start(t)
	p := proxytest.Start(t, srv.Endpoint)
	s := open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: p.URL})
	begun, release := make(chan struct{}), make(chan struct{})
	p.SetFault(proxytest.Once("POST", func(_ http.ResponseWriter, r *http.Request) {
		io.ReadFull(r.Body, make([]byte, 1000))
		close(begun)
		<-release
	}))
	defer close(release)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- storetest.ErrOf(s.Put(ctx, "k", body(1, 64<<20), objstore.PutOptions{})) }()
	<-begun
	cancel()
	select {
	case err := <-done:
		wantErr(t, err, context.Canceled)
	case <-time.After(20 * time.Second): // cancellation must end the upload, not a timeout
		t.Fatal("the upload continues")
	}
}

// A body whose CRC-32C is known is read only to be sent, and what has changed since is refused.
func TestPutKnownSum(t *testing.T) {
	srv := gcstest.Start(t)
	s := open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: srv.Endpoint})
	content := bytes.Repeat([]byte("segment"), 100_000)
	sum := crc32.Checksum(content, crc32.MakeTable(crc32.Castagnoli))
	read := &countingReader{r: bytes.NewReader(content)}
	b := objstore.BytesBody(content)
	b.R, b.CRC32C = read, &sum
	if _, err := s.Put(t.Context(), "k.log", b, objstore.PutOptions{}); err != nil || read.bytes.Load() != b.Size {
		t.Errorf("%v, %d bytes were read of %d", err, read.bytes.Load(), b.Size)
	}
	content[0]++
	if _, err := s.Put(t.Context(), "k.log", b, objstore.PutOptions{}); !errors.Is(err, objstore.ErrChecksum) {
		t.Errorf("other bytes than those of the checksum: %v", err)
	}
}

type countingReader struct {
	r     io.ReaderAt
	bytes atomic.Int64
}

func (c *countingReader) ReadAt(p []byte, off int64) (int, error) {
	n, err := c.r.ReadAt(p, off)
	c.bytes.Add(int64(n))
	return n, err
}
