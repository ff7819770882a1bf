package s3

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/stall"
)

const (
	// maxDirectoryKeys is the max-keys of a request. SeaweedFS looks at only that many names of a
	// directory, including delete markers, and then reports the listing as complete. It computes
	// with 16 bits, and returns a single key for 65,535.
	maxDirectoryKeys = 65000
	// directoryReads is the number of directories that one listing reads concurrently.
	directoryReads = 8
)

// directoryWalk builds one page of a listing from complete listings of single directories, which it
// sorts. It depends neither on the store's order nor on start-after, and keeps only the directories
// along one path, and a few of their siblings, in memory.
//
// SeaweedFS needs this, because its recursive listing has two faults. It orders the names of a
// directory without their slash ("t/" before "t-1/"), and in a versioned bucket as if each object's
// name ended in ".versions", so start-after skips keys. It also silently omits the keys that follow
// empty directories or delete markers. `rclone serve s3` needs it because it orders objects by age.
type directoryWalk struct {
	store   *Store
	dialect *dialect
	after   string
	size    int
	found   []objstore.Info // in ascending order; one more than size shows that another page follows
	// A page can take hundreds of requests. It ends early when half the caller's time is used up.
	halfTime   time.Time
	endedEarly bool
}

// entry is an object or a subdirectory. The key of a subdirectory ends in a slash, so it sorts
// among its siblings as all keys below it do.
type entry struct {
	objstore.Info
	isDir    bool
	children []entry // of a subdirectory, once it has been read
}

func (w *directoryWalk) page(ctx context.Context, prefix string) (objstore.Page, error) {
	if deadline, ok := ctx.Deadline(); ok {
		w.halfTime = time.Now().Add(time.Until(deadline) / 2)
	}

	// Each response restarts a timeout without progress, so that alone would never end the walk.
	if timeout := stall.Timeout(ctx); timeout > 0 {
		half := time.Now().Add(timeout / 2)
		if w.halfTime.IsZero() || half.Before(w.halfTime) {
			w.halfTime = half
		}
	}

	if err := w.resume(ctx, prefix); err != nil {
		return objstore.Page{}, err
	}
	return objstore.Page{Objects: w.found[:min(len(w.found), w.size)], More: w.full()}, nil
}

func (w *directoryWalk) full() bool { return len(w.found) > w.size || w.endedEarly }

// resume collects the keys that begin with prefix and follow w.after. It starts in the directory
// of w.after, and reads a parent directory only if the page is not full yet.
func (w *directoryWalk) resume(ctx context.Context, prefix string) error {
	rest, inside := strings.CutPrefix(w.after, prefix)
	name, _, nested := strings.Cut(rest, "/")
	if inside && nested {
		err := w.resume(ctx, prefix+name+"/")
		if err != nil || w.full() {
			return err
		}
	}
	entries, err := w.read(ctx, prefix)
	if err != nil {
		return err
	}
	return w.collect(ctx, slices.DeleteFunc(entries, func(e entry) bool { return e.Key <= w.after }))
}

// collect adds the objects in and below entries until the page is full.
func (w *directoryWalk) collect(ctx context.Context, entries []entry) error {
	for batch := range slices.Chunk(entries, directoryReads) {
		late := !w.halfTime.IsZero() && time.Now().After(w.halfTime)
		if late && len(w.found) > 0 && slices.ContainsFunc(batch, func(e entry) bool { return e.isDir }) {
			w.endedEarly = true
			return nil
		}
		if err := w.readChildren(ctx, batch); err != nil {
			return err
		}
		for _, e := range batch {
			if !e.isDir {
				w.found = append(w.found, e.Info)
			}
			err := w.collect(ctx, e.children)
			if err != nil || w.full() {
				return err
			}
		}
		clear(batch) // frees the children
	}
	return nil
}

// readChildren reads the subdirectories among entries concurrently.
func (w *directoryWalk) readChildren(ctx context.Context, entries []entry) error {
	var group errgroup.Group
	for i := range entries {
		e := &entries[i]
		if e.isDir {
			group.Go(func() (err error) {
				e.children, err = w.read(ctx, e.Key)
				return err
			})
		}
	}
	return group.Wait()
}

// read returns the sorted entries of one directory that begin with prefix.
func (w *directoryWalk) read(ctx context.Context, prefix string) ([]entry, error) {
	s := w.store
	dir := prefix[:strings.LastIndex(prefix, "/")+1]
	in := &s3.ListObjectsV2Input{Bucket: &s.cfg.Bucket, Prefix: &prefix, Delimiter: aws.String("/"), MaxKeys: aws.Int32(maxDirectoryKeys)}
	var entries []entry
	for {
		out, err := s.listObjects(ctx, w.dialect, in)
		if err != nil {
			return nil, s.failure(ctx, "list", prefix, err)
		}
		entries = append(entries, entriesOf(out, dir)...)
		token := aws.ToString(out.NextContinuationToken)
		switch {
		case !aws.ToBool(out.IsTruncated):
			entries = slices.DeleteFunc(entries, func(e entry) bool { return !strings.HasPrefix(e.Key, prefix) })
			slices.SortFunc(entries, func(a, b entry) int { return strings.Compare(a.Key, b.Key) })
			return slices.CompactFunc(entries, func(a, b entry) bool { return a.Key == b.Key }), nil
		case *in.Prefix != dir:
			in.Prefix = &dir // SeaweedFS's continuation tokens are only reliable for a whole directory
		case token == "" || token == aws.ToString(in.ContinuationToken):
			return nil, fmt.Errorf("list %s: %w: a truncated page has no new continuation token", prefix, objstore.ErrTransient)
		default:
			in.ContinuationToken = &token
		}
	}
}

// entriesOf returns the entries in a response for the directory dir.
func entriesOf(out *s3.ListObjectsV2Output, dir string) (entries []entry) {
	for _, o := range out.Contents {
		entries = append(entries, entry{Info: infoOf(o)})
	}
	for _, p := range out.CommonPrefixes {
		key := aws.ToString(p.Prefix)
		if key != dir {
			entries = append(entries, entry{Info: objstore.Info{Key: key}, isDir: true})
		}
	}
	return entries
}
