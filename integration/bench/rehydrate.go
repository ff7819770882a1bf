package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"
)

// rehydratedSegments is the number of 64 MiB segments that are rehydrated at once.
const rehydratedSegments = 8

// rehydrateRows compares `tierfs rehydrate` with GETs of the same objects into durable files.
func rehydrateRows(ctx context.Context, b bench) ([]row, error) {
	return b.withColdRun(ctx, "rehydrate", b.scaled(rehydratedSegments), func(c *coldRun) ([]row, error) { return c.rehydrate(ctx) })
}

func (c *coldRun) rehydrate(ctx context.Context) ([]row, error) {
	c.link.Latency(scanLatency)
	size := float64(len(c.keys) * piece * (16 << 10) / (1 << 20))
	back := side{name: "rehydrate", run: func(ctx context.Context) (float64, error) {
		began := time.Now()
		if _, err := c.v.d.Do(ctx, "rehydrate", c.v.backingDir); err != nil {
			return 0, err
		}
		rate := size / time.Since(began).Seconds()
		_, err := c.v.d.Do(ctx, "evict", "--all", c.v.backingDir)
		return rate, err
	}}
	get := side{name: "raw GETs", run: func(ctx context.Context) (float64, error) {
		began := time.Now()
		if err := c.copyObjects(ctx, c.keys); err != nil {
			return 0, err
		}
		return size / time.Since(began).Seconds(), nil
	}}
	r, err := compare(ctx, c.b.rounds, fmt.Sprintf("Rehydration of %d segments of 64 MiB, store at %v", len(c.keys), scanLatency), "MiB/s", "0.9", back, get)
	return []row{r}, err
}

// copyObjects fetches objects by one GET each, all at once, into durable files, and removes these.
func (c *coldRun) copyObjects(ctx context.Context, keys []string) (err error) {
	dir, err := os.MkdirTemp(c.b.root, "copied-")
	if err != nil {
		return err
	}
	defer func() { err = joined(err, os.RemoveAll(dir)) }()
	g, ctx := errgroup.WithContext(ctx)
	for i, key := range keys {
		g.Go(func() error { return c.copyObject(ctx, key, filepath.Join(dir, fmt.Sprint(i))) })
	}
	return g.Wait()
}

func (c *coldRun) copyObject(ctx context.Context, key, path string) (err error) {
	info, err := c.raw.Head(ctx, key)
	if err != nil {
		return err
	}
	body, err := c.raw.GetRange(ctx, key, 0, info.Size)
	if err != nil {
		return err
	}
	defer func() { err = joined(err, body.Close()) }()
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer func() { err = joined(err, f.Close()) }()
	if _, err := io.CopyBuffer(struct{ io.Writer }{f}, body, make([]byte, 1<<20)); err != nil {
		return err
	}
	return f.Sync()
}
