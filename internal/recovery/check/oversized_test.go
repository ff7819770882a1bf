package check

import (
	"context"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// inflated lists every sidecar object with a size above the limit.
type inflated struct{ objstore.Store }

func (s inflated) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	page, err := s.Store.List(ctx, prefix, after, opts)
	for i, o := range page.Objects {
		if strings.HasSuffix(o.Key, bucket.SidecarSuffix) {
			page.Objects[i].Size = remote.MaxSidecarSize + 1
		}
	}
	return page, err
}

func TestOversizedSidecarIsNotRead(t *testing.T) {
	d := newDeepChecked(t)
	rec := d.markers[0]
	rec.Flags, rec.IndexSize = marker.FlagSidecar, 0
	d.writeMarker(segment.FormatBaseOffset(rec.Start)+".remote", rec)
	d.putBytes(d.key(rec)+bucket.SidecarSuffix, []byte("small"))
	d.store.SetHook(func(_ context.Context, op, key string) error {
		if op == "get" && strings.HasSuffix(key, bucket.SidecarSuffix) {
			t.Errorf("%s is read", key)
		}
		return nil
	})
	_, found, err := d.run(func(o *Options) { o.Deep, o.Store = true, bucket.Plain(inflated{d.store}) })
	if err != nil || len(found) != 1 || !strings.Contains(found[0], "was not read; the maximum is") {
		t.Errorf("%q, %v", found, err)
	}
}
