package main

import (
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// tierfs must treat a sink as it treats Amazon S3, or the producer groups measure work that a real
// upload does not do.
func TestSinkIsLikeAmazonS3(t *testing.T) {
	s := startSink()
	defer s.Close()
	ctx := t.Context()
	store, err := rawS3(ctx, s.URL, s3test.Bucket)
	if err != nil {
		t.Fatal(err)
	}
	report, err := objstore.Probe(ctx, store, "tierfs")
	want := objstore.Features{EnforcesChecksum: true, ReturnsChecksum: true, ConditionalPut: true, Metadata: true}
	if err != nil || report.Features != want {
		t.Fatalf("the probe found %+v, %v", report, err)
	}
	for key, size := range map[string]int{"small.log": 100, "large.log": 5*sinkStep + 1} {
		before := s.discarded.Load()
		body := objstore.BytesBody(make([]byte, size))
		if _, err := store.Put(ctx, key, body, objstore.PutOptions{IfAbsent: true}); err != nil {
			t.Fatal(err)
		}
		if got := s.discarded.Load() - before; got != body.Size {
			t.Errorf("%s: %d of %d bytes were counted", key, got, size)
		}
		if err := objstore.Verify(ctx, store, key, body, report.Features, false); err != nil {
			t.Errorf("%s: %v", key, err)
		}
		if page, err := store.List(ctx, key, "", objstore.ListOptions{}); err != nil || len(page.Objects) != 1 || page.Objects[0].Size != body.Size {
			t.Errorf("%s is listed as %+v, %v", key, page, err)
		}
		if err := objstore.Verify(ctx, store, key, body, report.Features, true); err == nil || objstore.Retryable(err) {
			t.Errorf("%s: reading it back gave %v, want a permanent error", key, err)
		}
	}
}
