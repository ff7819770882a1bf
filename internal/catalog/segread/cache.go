package segread

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
)

// cachePrefix begins the name of each process's private cache directory.
const cachePrefix = "tierfs-read-only-"

const (
	// firstFetch covers two reads of 1 MiB, which the kernel has in flight for one reader. The cache
	// cancels its queued read-ahead of a chunk for a read that begins further than this inside it.
	firstFetch = 2 << 20
	// firstResponse is how many of those bytes a small read waits for.
	firstResponse = 64 << 10
)

// erasureInterval is the time between two checks for deleted objects. It counts toward the deadline for erasure.
const erasureInterval = 15 * time.Minute

// OpenCache creates a chunk cache in a new private directory below parent. remove closes the
// cache and deletes the directory. The directory stays locked until then.
func OpenCache(parent string, o chunkcache.Options) (_ *chunkcache.Cache, remove func() error, err error) {
	dir, err := makeCacheDir(parent)
	if err != nil {
		return nil, nil, fmt.Errorf("create the cache directory: %w; name a writable directory with --cache-path", err)
	}
	removeDir := func() error { return errors.Join(os.RemoveAll(dir.Name()), dir.Close()) }
	o.Dir = int(dir.Fd())
	o.FirstFetch, o.FirstAnswer = firstFetch, firstResponse
	chunks, err := chunkcache.New(o)
	if err != nil {
		return nil, nil, errors.Join(err, removeDir())
	}

	ctx, cancel := context.WithCancel(context.Background())
	var erasing sync.WaitGroup
	erasing.Go(func() { eraseDeleted(ctx, chunks, o.Store) })
	return chunks, func() error {
		cancel()
		erasing.Wait()
		_ = chunks.Close() // it fails only if it cannot save a file that is deleted next
		return removeDir()
	}, nil
}

// eraseDeleted drops the chunks of the segments that have left the store, until ctx ends. Only a volume
// knows of its deletions, so a reader of the bucket has to ask.
func eraseDeleted(ctx context.Context, chunks *chunkcache.Cache, store objstore.Store) {
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	for clock.Sleep(ctx, erasureInterval) {
		for _, cached := range chunks.Keys() {
			key, isSegment := remote.SegmentKey(cached)
			if !isSegment {
				continue
			}
			_, err := store.Head(ctx, key)
			if errors.Is(err, objstore.ErrNotFound) { // after another error, the next check tries again
				chunks.Drop(cached)
			}
		}
	}
}

func makeCacheDir(parent string) (*os.File, error) {
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return nil, err
	}
	removeAbandoned(parent)
	// The directory gets its final name only when it is locked, so that no other process removes it.
	unlocked, err := os.MkdirTemp(parent, "."+cachePrefix)
	if err != nil {
		return nil, err
	}
	name := filepath.Join(parent, filepath.Base(unlocked)[1:])
	fd, err := lockDir(unlocked)
	if err == nil {
		if err = os.Rename(unlocked, name); err == nil {
			return os.NewFile(uintptr(fd), name), nil
		}
		unix.Close(fd)
	}
	return nil, errors.Join(err, os.Remove(unlocked))
}

// removeAbandoned deletes the cache directories of killed processes. A failure only wastes space.
func removeAbandoned(parent string) {
	entries, _ := os.ReadDir(parent)
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), cachePrefix) {
			continue
		}
		if fd, err := lockDir(filepath.Join(parent, e.Name())); err == nil {
			_ = os.RemoveAll(filepath.Join(parent, e.Name()))
			unix.Close(fd)
		}
	}
}

// lockDir opens and locks a directory. It fails if another process has the lock.
func lockDir(name string) (int, error) {
	fd, err := unix.Open(name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err == nil {
		if err = unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB); err == nil {
			return fd, nil
		}
		unix.Close(fd)
	}
	return -1, &os.PathError{Op: "lock", Path: name, Err: err}
}
