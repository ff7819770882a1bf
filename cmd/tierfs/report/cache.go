package report

import (
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/daemon/volumeops"
	"github.com/tierfs/tierfs/internal/human"
)

// Dropped prints what `tierfs cache drop` has dropped. If the drop is complete, it also prints where
// the next reads go.
func Dropped(w io.Writer, d volumeops.Dropped, complete bool) {
	fmt.Fprintf(w, "dropped %s from the chunk cache and %s from the page cache\n", human.Size(d.ChunkCacheBytes), human.Size(d.PageCacheBytes))
	if !complete {
		return
	}
	fmt.Fprintf(w, "%s will be read from the store\n", english.Plural(int(d.RemoteSegments), "evicted segment", ""))
	if d.UploadedSegments > 0 {
		fmt.Fprintf(w, "%s will be read from the local disk; to read from the store, run `tierfs evict --all` first\n",
			english.Plural(int(d.UploadedSegments), "local segment", ""))
	}
	if d.SkippedSegments > 0 {
		fmt.Fprintf(w, "skipped %s (active or not uploaded yet)\n", english.Plural(int(d.SkippedSegments), "local segment", ""))
	}
}

// Warmed prints what `tierfs cache warm` has loaded. since may be zero.
func Warmed(w io.Writer, r admin.WarmResult, since time.Time) {
	if r.Segments == 0 {
		fmt.Fprintf(w, "nothing to load: there are no evicted segments%s\n", human.When(!since.IsZero(), " with records since "+human.Time(since)))
	} else {
		fmt.Fprintf(w, "cached %s of %s in %s; fetched %s from the store\n",
			human.Size(r.CachedBytes), human.Size(r.Bytes),
			english.Plural(int(r.Segments), "evicted segment", ""), human.Size(r.FetchedBytes))
	}
	if r.LocalSegments > 0 {
		fmt.Fprintf(w, "skipped %s\n", english.Plural(int(r.LocalSegments), "local segment", ""))
	}
}
