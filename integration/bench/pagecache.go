package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

const (
	cachedMiB = 4096 // written to the active segments
	// settleTime is how long the disk may take to catch up with the writer. It is far shorter than
	// the 30 seconds after which the kernel writes pages back by itself.
	settleTime = 10 * time.Second
)

// pageCacheRows compares the page cache that active segments take in a mount and its backing
// directory with that in a plain directory. The writer never calls fsync. Each side runs once.
func pageCacheRows(ctx context.Context, b bench) (rows []row, err error) {
	for _, partitions := range []int{4, 2048} {
		r := row{
			what: fmt.Sprintf("page cache of %d active segments, %d MiB written, %v later", partitions, b.scaled(cachedMiB), settleTime),
			unit: "MiB", goal: "at most 1.15", left: writeback, right: "native",
		}
		mounted, err := b.cachedByMount(ctx, partitions)
		if err != nil {
			return rows, err
		}
		dir := filepath.Join(b.root, "page-cache-native")
		native, err := b.cachedAfterAppends(ctx, partitions, 0, dir)
		if err = joined(err, os.RemoveAll(dir)); err != nil {
			return rows, err
		}
		if min(mounted, native) < 0.98*float64(b.scaled(cachedMiB)) {
			r.invalid = "cached pages vanished during the run"
		}
		r.lefts, r.rights = []float64{mounted}, []float64{native}
		rows = append(rows, r)
	}
	return rows, nil
}

func (b bench) cachedByMount(ctx context.Context, partitions int) (mib float64, err error) {
	root := filepath.Join(b.root, "page-cache")
	defer func() { err = joined(err, os.RemoveAll(root)) }()
	if err := os.MkdirAll(filepath.Join(root, "data"), 0o755); err != nil {
		return 0, err
	}
	backing, err := os.Open(filepath.Join(root, "data")) // before the mount covers it
	if err != nil {
		return 0, err
	}
	defer backing.Close()
	d, err := b.appendMount(ctx, root, writeback)
	if d != nil {
		defer func() { err = joined(err, d.Close()) }()
	}
	if err != nil {
		return 0, err
	}
	backingPath := fmt.Sprintf("/proc/self/fd/%d", backing.Fd())
	return b.cachedAfterAppends(ctx, partitions, settleTime, d.Mountpoint(), backingPath)
}

// cachedAfterAppends appends to one segment per partition in dirs[0], in turn. After the time
// settle, it returns the [demandedBytes] of these segments in MiB, summed over dirs.
func (b bench) cachedAfterAppends(ctx context.Context, partitions int, settle time.Duration, dirs ...string) (mib float64, err error) {
	name := func(dir string, i int) string { return fmt.Sprintf("%s/cached-%d/%020d.log", dir, i, 0) }
	files := make([]*os.File, partitions)
	for i := range files {
		if err := os.MkdirAll(filepath.Dir(name(dirs[0], i)), 0o755); err != nil {
			return 0, err
		}
		files[i], err = os.Create(name(dirs[0], i))
		if err != nil {
			return 0, err
		}
		defer func() { err = joined(err, files[i].Close()) }()
	}
	batch := make([]byte, 16_000) // appends end inside a page
	for i := range b.scaled(cachedMiB) << 20 / len(batch) {
		if _, err := files[i%partitions].Write(batch); err != nil {
			return 0, err
		}
	}
	if err := pause(ctx, settle); err != nil {
		return 0, err
	}
	for i, f := range files {
		n, err := demandedBytes(f) // closing a second descriptor would flush the mount's pages
		for _, dir := range dirs[1:] {
			more, moreErr := demandedBytesAt(name(dir, i))
			n += more
			err = joined(err, moreErr)
		}
		if err != nil {
			return 0, err
		}
		mib += float64(n) / (1 << 20)
	}
	return mib, nil
}

func demandedBytesAt(path string) (int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return demandedBytes(f)
}

// demandedBytes returns how much of a file would be cached if the kernel never reclaimed memory.
// Some machines reclaim idle pages even while memory is free. The kernel remembers a reclaimed page
// as evicted, but forgets a page that a program has dropped.
func demandedBytes(f *os.File) (int64, error) {
	var stat unix.Cachestat_t
	if unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &stat, 0) != nil {
		return linux.CachedBytes(int(f.Fd())) // Linux before 6.5
	}
	return int64(stat.Cache+stat.Evicted) * int64(os.Getpagesize()), nil
}
