package remote_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// A missing sidecar object may be the deletion notice of a full store. It is only damage if another
// reference has kept the upload.
func TestAdoptWithoutSidecar(t *testing.T) {
	const wait = share.DefaultWait
	for name, c := range map[string]struct {
		otherRef      bool
		before, after time.Duration // the other reference
		deleted       bool          // a deletion that has missed that reference ends just in time
		want          error
	}{
		"no other reference": {want: share.ErrNotAdoptable},
		"a late reference":   {true, time.Hour, wait, true, share.ErrNotAdoptable},
		"a new reference":    {true, time.Hour, wait, false, nil},
		"the uploader":       {true, 0, 0, false, nil},
		"an old reference":   {true, time.Hour, 3 * wait, false, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := bucket.Plain(sim.New(sim.Options{}))
				stem := bucket.FolderOf(bucket.GroupDir("p", "c")+"/t-0", 0, [16]byte{}).Upload(1)
				s := put(t, store, string(stem), text(1000), []byte("an index"))
				group := &share.Group{Store: store, Volume: "v"}
				must(t, store.Delete(t.Context(), stem.Sidecar()))
				time.Sleep(c.before)
				if c.otherRef {
					must(t, group.PutRef(t.Context(), stem, 1))
				}
				time.Sleep(c.after)

				if c.deleted {
					time.AfterFunc(2*wait-c.after, func() { _ = store.Delete(t.Context(), stem.Log()) })
				}

				s.Marker.RefID = 2
				if err := s.Adopt(t.Context(), group); !errors.Is(err, c.want) {
					t.Errorf("got %v, want %v", err, c.want)
				}
			})
		})
	}
}
