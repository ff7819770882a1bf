package deletion

import (
	"context"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/marker"
)

// An orphan counts with the size of its object, and an aborted upload only if it had finished.
func TestStoredSizes(t *testing.T) {
	for name, size := range map[string]int64{"finished": 100, "unfinished": 0} {
		run(t, name, func(f *fixture) {
			put := func(rec marker.Marker, size int64) {
				f.must(storetest.ErrOf(f.store.Put(f.Context(), f.reg.Key(rec, bucket.LogSuffix), objstore.BytesBody(make([]byte, size)), objstore.PutOptions{})))
			}
			put(f.rec, 7)
			aborted := marker.Marker{Incarnation: f.rec.Incarnation, UploadID: marker.NewUploadID(), Size: 100}
			if size > 0 {
				put(aborted, size)
			}
			dir, intent := f.queue.opt.Dir, backing.UploadFile(aborted)
			f.must(marker.Write(dir, intent, aborted))
			f.must(f.queue.MoveMarker("upload:abort", dir, intent, aborted))

			ctx, cancel := context.WithTimeout(f.Context(), 2*measureInterval)
			defer cancel()
			f.collector.Measure(ctx)
			var total int64
			for _, rec := range f.queue.Stored() {
				total += rec.Size
			}
			if total != 7+size {
				f.Errorf("%d bytes count as stored", total)
			}
		})
	}
}
