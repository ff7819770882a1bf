package main

import (
	"context"
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/objstore"
)

// getAll fetches all chunks of the objects, and passes each to use with its worker's buffer.
func getAll(ctx context.Context, store objstore.Store, objects map[string]int64, workers, bufferSize int,
	use func(r io.Reader, size int64, buffer []byte) error) error {
	buffers := make(chan []byte, workers)
	for range workers {
		buffers <- make([]byte, bufferSize)
	}
	var gets errgroup.Group
	for key, size := range objects {
		for off := int64(0); off < size; off += coldChunk {
			buffer := <-buffers
			n := min(coldChunk, size-off)
			gets.Go(func() error {
				defer func() { buffers <- buffer }()
				r, err := store.GetRange(ctx, key, off, n)
				if err != nil {
					return err
				}
				return joined(use(r, n, buffer), r.Close())
			})
		}
	}
	return gets.Wait()
}

// readRate returns the MiB/s of having read objects since a time. objects maps keys to sizes.
func readRate(objects map[string]int64, began time.Time) float64 {
	var size int64
	for _, n := range objects {
		size += n
	}
	return float64(size) / (1 << 20) / time.Since(began).Seconds()
}

func readingSide(name string, objects map[string]int64, read func(context.Context) error) side {
	return side{name: name, run: func(ctx context.Context) (float64, error) {
		began := time.Now()
		err := read(ctx)
		return readRate(objects, began), err
	}}
}
