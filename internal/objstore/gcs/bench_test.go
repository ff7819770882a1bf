//go:build soak

package gcs_test

import (
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"cloud.google.com/go/storage"
	"github.com/minio/crc64nvme"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"google.golang.org/api/option"
)

const benchSize = 64 << 20

// BenchmarkPut compares a streamed Put of a 64 MiB file through the whole stack
// (the pass for the checksums included, decorators around it) with the SDK's own Writer,
// streaming and without a checksum. The server takes the bytes and does nothing with
// them.
func BenchmarkPut(b *testing.B) {
	file := benchFile(b)
	store, raw := clients(b, func(w http.ResponseWriter, r *http.Request) {
		buf := make([]byte, 256<<10)
		io.CopyBuffer(struct{ io.Writer }{io.Discard}, r.Body, buf)
		fmt.Fprintf(w, `{"kind":"storage#object","name":"k","size":"%d"}`, benchSize)
	})
	compare(b, func(ctx context.Context) error {
		crc64, crc32c := crc64nvme.New(), crc32.New(crc32.MakeTable(crc32.Castagnoli))
		if _, err := io.Copy(io.MultiWriter(crc64, crc32c), io.NewSectionReader(file, 0, benchSize)); err != nil {
			return err
		}
		sum := crc32c.Sum32()
		body := objstore.Body{R: file, Size: benchSize, CRC64NVME: crc64.Sum64(), CRC32C: &sum}
		return storetest.ErrOf(store.Put(ctx, "k", body, objstore.PutOptions{}))
	}, func(ctx context.Context) error {
		w := raw.NewWriter(ctx)
		w.ChunkSize, w.DisableAutoChecksum = 0, true
		if _, err := io.Copy(w, io.NewSectionReader(file, 0, benchSize)); err != nil {
			return err
		}
		return w.Close()
	})
}

// BenchmarkGet compares reads of 64 MiB through the whole stack with the SDK's own
// Reader.
func BenchmarkGet(b *testing.B) {
	chunk := make([]byte, 1<<20)
	store, raw := clients(b, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Range", fmt.Sprintf("bytes 0-%d/%d", benchSize-1, benchSize))
		w.Header().Set("Content-Length", fmt.Sprint(benchSize))
		w.WriteHeader(http.StatusPartialContent)
		for range benchSize / len(chunk) {
			w.Write(chunk)
		}
	})
	drain := func(r io.ReadCloser, err error) error {
		if err != nil {
			return err
		}
		defer r.Close()
		n, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{r}, make([]byte, 256<<10))
		if err == nil && n != benchSize {
			err = io.ErrUnexpectedEOF
		}
		return err
	}
	compare(b,
		func(ctx context.Context) error { return drain(store.GetRange(ctx, "k", 0, benchSize)) },
		func(ctx context.Context) error { return drain(raw.NewRangeReader(ctx, 0, benchSize)) })
}

// clients returns tierfs's whole stack and the SDK's handle for object "k", both connected to one
// server.
func clients(b *testing.B, h http.HandlerFunc) (objstore.Store, *storage.ObjectHandle) {
	srv := httptest.NewServer(h)
	b.Cleanup(srv.Close)
	raw, err := storage.NewClient(b.Context(), option.WithEndpoint(srv.URL+"/storage/v1/"), option.WithoutAuthentication(), storage.WithJSONReads())
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { raw.Close() })
	return objstore.Decorate(open(b, location.GCS{Bucket: "b", Endpoint: srv.URL}), objstore.Options{}), raw.Bucket("b").Object("k")
}

// compare runs both in alternating rounds. The metric ratio is the median of ours over
// the median of theirs, in bytes per second.
func compare(b *testing.B, ours, theirs func(context.Context) error) {
	b.SetBytes(2 * benchSize)
	var a, z []time.Duration
	for b.Loop() {
		a = append(a, timed(b, ours))
		z = append(z, timed(b, theirs))
	}
	b.ReportMetric(float64(median(z))/float64(median(a)), "ratio")
	b.ReportMetric(benchSize/1e6/median(a).Seconds(), "ours-MB/s")
	b.ReportMetric(benchSize/1e6/median(z).Seconds(), "raw-MB/s")
}

func benchFile(b *testing.B) *os.File {
	f, err := os.Create(filepath.Join(b.TempDir(), "segment"))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { f.Close() })
	chunk := make([]byte, 1<<20)
	for i := range chunk {
		chunk[i] = byte(i * 7 >> 3)
	}
	for range benchSize / len(chunk) {
		if _, err := f.Write(chunk); err != nil {
			b.Fatal(err)
		}
	}
	return f
}

func timed(b *testing.B, call func(context.Context) error) time.Duration {
	start := time.Now()
	if err := call(b.Context()); err != nil {
		b.Fatal(err)
	}
	return time.Since(start)
}

func median(d []time.Duration) time.Duration {
	slices.Sort(d)
	return d[len(d)/2]
}
