package volumeops

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
)

// DropChunks removes the selected segments from the chunk cache, and the backing files of uploaded
// segments from the page cache.
func DropChunks(ctx context.Context, v *volume.Volume, cache *chunkcache.Cache, what admin.CacheRequest) (admin.DropResult, error) {
	var result admin.DropResult
	list, err := selectSegments(ctx, v, what.Paths)
	if err != nil {
		return result, err
	}
	var keys []string
	for _, s := range list {
		own, err := s.CacheKeys()
		keys = append(keys, own...)
		switch s.State {
		case volume.Local:
			result.NotUploaded++
		case volume.Quarantined: // its reads fail
		case volume.Uploaded:
			result.Uploaded = append(result.Uploaded, s.path)
			err = errors.Join(err, s.DropBackingPages())
		default:
			result.Remote = append(result.Remote, s.path)
		}
		if err != nil && !deleted(err) {
			return result, fmt.Errorf("%s: %w", s.path, err)
		}
	}
	result.Bytes, err = cache.Purge(ctx, keys, slices.Contains(what.Paths, ""))
	return result, err
}

// deleted reports whether an error means that the broker has just deleted the segment.
func deleted(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESTALE) }

// Dropped is what `tierfs cache drop --json` prints.
type Dropped struct {
	ChunkCacheBytes int64 `json:"chunk_cache_bytes"`
	PageCacheBytes  int64 `json:"page_cache_bytes"`
	// RemainingBytes were still cached, or cached again, in the last pass.
	RemainingBytes int64 `json:"remaining_bytes"`

	RemoteSegments   int64 `json:"remote_segments"`   // the next read goes to the store
	UploadedSegments int64 `json:"uploaded_segments"` // the next read goes to the local disk
	SkippedSegments  int64 `json:"skipped_segments"`  // active or not uploaded yet
}

// errInUse means that Drop could not empty the caches.
var errInUse = errors.New("a process is reading the data or has mapped it; stop that process and run the command again")

// dropPasses limits the passes of Drop. Read-ahead that was in flight during one pass refills the
// caches, so only a pass that finds nothing shows that they are empty.
const dropPasses = 5

// DropCache empties the chunk cache and the page cache for the targets. It does not open segments that
// may have dirty pages, because closing such a file flushes it and could delay the producer.
// progress counts files.
func DropCache(ctx context.Context, targets []CacheTarget, progress func(admin.Progress)) (Dropped, error) {
	var d Dropped
	for _, t := range targets {
		if err := d.drop(ctx, t, progress); err != nil {
			return d, err
		}
	}
	if d.RemainingBytes > 0 {
		return d, fmt.Errorf("%s remained cached: %w", humanize.IBytes(uint64(d.RemainingBytes)), errInUse)
	}
	return d, nil
}

func (d *Dropped) drop(ctx context.Context, t CacheTarget, progress func(admin.Progress)) error {
	var files []string
	for pass := 1; ; pass++ {
		chunks, err := t.Client.DropCache(ctx, admin.CacheRequest{Paths: t.Paths})
		if err != nil {
			return err
		}
		d.ChunkCacheBytes += chunks.Bytes
		if pass == 1 {
			d.RemoteSegments += int64(len(chunks.Remote))
			d.UploadedSegments += int64(len(chunks.Uploaded))
			d.SkippedSegments += chunks.NotUploaded
			files = slices.Concat(chunks.Remote, chunks.Uploaded)
		}
		var pages int64
		if files, pages, err = d.dropFiles(ctx, t.Mountpoint, files, progress); err != nil {
			return err
		}
		if found := chunks.Bytes + pages; found == 0 || pass == dropPasses {
			d.RemainingBytes += found
			return nil
		}
		progress = func(admin.Progress) {} // later passes visit few files
	}
}

// dropFiles drops the pages of files. It returns the files that had pages, and the bytes of these.
func (d *Dropped) dropFiles(ctx context.Context, dir string, files []string, progress func(admin.Progress)) (cached []string, found int64, _ error) {
	for i, name := range files {
		if ctx.Err() != nil {
			return nil, 0, fmt.Errorf("interrupted: %w", context.Cause(ctx))
		}
		before, after, err := dropPages(filepath.Join(dir, name))
		if err != nil && !deleted(err) {
			return nil, 0, err
		}
		if before > 0 {
			cached = append(cached, name)
			found += before
			d.PageCacheBytes += max(before-after, 0)
		}
		progress(admin.Progress{Done: int64(i + 1), Total: int64(len(files))})
	}
	return cached, found, nil
}

// dropPages drops the clean pages of a file, for all processes that have it open. It returns the
// cached bytes before and after.
func dropPages(path string) (before, after int64, err error) {
	var fd int
	err = linux.Retry(func() (err error) {
		fd, err = unix.Open(path, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		return err
	})
	if err != nil {
		return 0, 0, linux.PathError("open", path, err)
	}
	defer unix.Close(fd)
	if before, err = linux.CachedBytes(fd); err == nil && before > 0 {
		if err = unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED); err == nil {
			after, err = linux.CachedBytes(fd)
		}
	}
	return before, after, linux.PathError("drop the pages of", path, err)
}
