package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/tierfs/tierfs/integration/internal/rig"
)

// cachedRun reads evicted segments that the chunk cache has.
type cachedRun struct {
	b           bench
	v           *volume
	cache       string   // the chunk cache's directory
	cached      []string // evicted segments
	localCopies []string // local copies of them in the mount
	native      []string // the same files, not through the mount
}

// cachedRows compares reads of data in the chunk cache, both on disk and in the page cache, with
// reads of local files.
func cachedRows(ctx context.Context, b bench) (rows []row, err error) {
	c := cachedRun{b: b, cache: filepath.Join(b.root, "cached-cache")}
	c.v, err = newVolume(filepath.Join(b.root, "cached"))
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, c.v.unmount()) }()
	if err := c.prepare(ctx); err != nil {
		return nil, err
	}
	rows, err = c.onDisk(ctx)
	if err != nil {
		return rows, err
	}
	more, err := c.inMemory(ctx)
	return append(rows, more...), err
}

// prepare has the cache read all segments from the store.
func (c *cachedRun) prepare(ctx context.Context) error {
	names, err := c.v.fill("cold-0", scanned, 1, piece)
	if err != nil {
		return err
	}
	for i, name := range names {
		local := fmt.Sprintf("segment-%d.bak", i)
		c.cached = append(c.cached, filepath.Join(c.v.backingDir, name))
		c.localCopies = append(c.localCopies, filepath.Join(c.v.backingDir, local))
		c.native = append(c.native, filepath.Join(c.b.root, local))
		if err := errors.Join(copyFile(c.localCopies[i], c.cached[i]), os.Link(c.localCopies[i], c.native[i])); err != nil {
			return err
		}
	}
	bucket, err := c.b.bucket()
	if err != nil {
		return err
	}
	settings := fmt.Sprintf("[cache]\npath = %q\nsize = \"16 GiB\"\nsize_percent = 90\n", c.cache)
	if err := c.v.mount(ctx, c.b, rig.FS(bucket), "layout = \"kafka\"", settings); err != nil {
		return err
	}
	if _, err := c.v.d.Do(ctx, "evict", "--all", c.v.backingDir); err != nil {
		return err
	}
	if _, err := readAll(c.cached); err != nil {
		return err
	}
	return quiet(ctx, c.v.d)
}

// onDisk reads the segments and their local copies, with nothing of either in the page cache.
func (c *cachedRun) onDisk(ctx context.Context) ([]row, error) {
	reads := func(name, goal string, paths []string) side {
		return side{name: name, goal: goal, run: func(context.Context) (float64, error) {
			chunks, err := filepath.Glob(filepath.Join(c.cache, "chunks", "*", "*"))
			for _, path := range slices.Concat(chunks, c.cached, c.localCopies, c.native) {
				err = errors.Join(err, rig.DropFile(path))
			}
			if err != nil {
				return 0, err
			}
			return readAll(paths)
		}}
	}
	rounds := 7 * c.b.rounds // a round is so short that its result varies by a third
	return compareFirst(ctx, rounds, "sequential reads of what the chunk cache has on disk", "MiB/s",
		reads("mount", "0.9 of local files in the mount", c.cached), reads("local files in the mount", "", c.localCopies), reads("native", "", c.native))
}

// inMemory has fio read a segment that is in the page cache, through the mount and as a local file.
// tmpfs uses 4 KiB pages as FUSE does, and shows the cost of the page size alone.
func (c *cachedRun) inMemory(ctx context.Context) (rows []row, err error) {
	memory, err := os.MkdirTemp("/dev/shm", "tierfs-bench-")
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, os.RemoveAll(memory)) }()
	copied := filepath.Join(memory, "segment")
	if err := copyFile(copied, c.native[0]); err != nil {
		return nil, err
	}
	reads := func(name, goal, path string) side {
		return side{name: name, goal: goal, run: func(ctx context.Context) (float64, error) {
			if _, err := readAll([]string{path}); err != nil {
				return 0, err
			}
			return fio(ctx, path, "read", "128k", piece*16>>10, "--time_based", "--runtime=1")
		}}
	}
	return compareAll(ctx, c.b.rounds, "sequential reads of what the chunk cache has, in the page cache", "MiB/s",
		reads("mount", "0.95 (aim 1.0)", c.cached[0]), reads("tmpfs", "", copied), reads("native", "", c.native[0]))
}

func copyFile(to, from string) error {
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, data, 0o600)
}
