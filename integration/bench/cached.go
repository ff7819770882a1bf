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

// cachedRows compares reads of chunks that the chunk cache has on disk with reads of local files.
func cachedRows(ctx context.Context, b bench) (_ []row, err error) {
	c := cachedRun{b: b, cache: filepath.Join(b.root, "cached-cache")}
	c.v, err = newVolume(filepath.Join(b.root, "cached"))
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, c.v.unmount()) }()
	if err := c.prepare(ctx); err != nil {
		return nil, err
	}
	return c.onDisk(ctx)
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
		err := errors.Join(copyFile(c.localCopies[i], c.cached[i]), os.Link(c.localCopies[i], c.native[i]))
		if err != nil {
			return err
		}
	}
	bucket, err := c.b.bucket()
	if err != nil {
		return err
	}
	settings := fmt.Sprintf("[cache]\npath = %q\nsize = \"16 GiB\"\nsize_percent = 90\nkeep_scans = true\n", c.cache)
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
	rounds := 3 * c.b.rounds // a round is so short that its result varies by a third
	return compareFirst(ctx, rounds, "Sequential reads from the disk", "MiB/s",
		reads("chunk cache", "0.9", c.cached), reads("local files in the mount", "", c.localCopies), reads("native", "", c.native))
}

func copyFile(to, from string) error {
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, data, 0o600)
}
