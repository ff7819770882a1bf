package main

import (
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

const (
	blockSize  = 1 << 20 // of each read of a readPattern
	randomJobs = 16
)

// A readPattern reads files in blocks of 1 MiB. The zero value scans each file with its own reader,
// through the page cache.
type readPattern struct {
	direct bool // the readers use O_DIRECT
	// random selects 16 readers. Each picks its blocks from all files, independently of the others, and
	// together they read half as many bytes as the files have.
	random bool
	single bool // one reader scans all files
}

// randomBlocks returns how many blocks each random reader reads from a file.
func randomBlocks(size int64) int64 { return size / blockSize / 2 / randomJobs }

// bytes returns how much the read pattern reads from objects, which maps keys to sizes.
func (w readPattern) bytes(objects map[string]int64) (total int64) {
	for _, size := range objects {
		if w.random {
			total += randomJobs * randomBlocks(size) * blockSize
		} else {
			total += size
		}
	}
	return total
}

// run runs the read pattern with fio, and returns the MiB/s of all readers together. The options of a
// scan are those of scan.fio.
func (w readPattern) run(ctx context.Context, paths []string) (float64, error) {
	args := []string{
		"--readonly", "--output-format=json", "--group_reporting", "--thread", "--allow_file_create=0",
		"--ioengine=psync", "--fadvise_hint=0", fmt.Sprint("--bs=", blockSize),
	}
	if w.direct {
		args = append(args, "--direct=1")
	}
	if w.random {
		info, err := os.Stat(paths[0])
		if err != nil {
			return 0, err
		}
		blocks := randomBlocks(info.Size()) * int64(len(paths))
		args = append(args, "--rw=randread", fmt.Sprint("--numjobs=", randomJobs), fmt.Sprint("--io_size=", blocks*blockSize))
	}
	if w.single {
		args = append(args, "--file_service_type=sequential")
	}
	if w.random || w.single {
		paths = []string{strings.Join(paths, ":")}
	}
	for _, path := range paths {
		args = append(args, "--name=reader", "--filename="+path)
	}
	return fioRate(exec.CommandContext(ctx, "fio", args...))
}

// floor does only the work that a cold read pattern cannot avoid, and returns MiB/s. It downloads the
// blocks and computes their checksums, and meanwhile reads sparse files of the same sizes through the
// mount. Neither waits for the other, and nothing is cached.
func (c *coldRun) floor(ctx context.Context, w readPattern) (_ float64, err error) {
	sparse := map[string]string{} // paths by key
	for i, key := range c.keys {
		path := filepath.Join(c.v.backingDir, fmt.Sprint("sparse-", i))
		if err := joined(os.WriteFile(path, nil, 0o644), os.Truncate(path, c.objects[key])); err != nil {
			return 0, err
		}
		defer func() { err = joined(err, os.Remove(path)) }()
		sparse[key] = path
	}

	began := time.Now()
	var all errgroup.Group
	all.Go(func() error {
		var files errgroup.Group
		if w.random || w.single {
			files.SetLimit(1)
		}
		for key, path := range sparse {
			files.Go(func() error { return c.floorOfFile(ctx, w, key, path) })
		}
		return files.Wait()
	})
	if !w.random {
		all.Go(func() error { return getAll(ctx, c.raw, c.objects, scanWorkers, coldChunk, readAndChecksum) })
	}
	err = all.Wait()
	return float64(w.bytes(c.objects)) / (1 << 20) / time.Since(began).Seconds(), err
}

// floorOfFile runs the readers of one sparse file, and the GETs of random readers.
func (c *coldRun) floorOfFile(ctx context.Context, w readPattern, key, path string) error {
	var all errgroup.Group
	readers := w.offsets(c.objects[key])
	for _, offsets := range readers {
		all.Go(func() error { return w.readBlocks(path, offsets) })
	}
	if w.random { // each reader waits for one GET at a time
		for _, offsets := range cacheMisses(readers) {
			all.Go(func() error { return c.getBlocks(ctx, key, offsets) })
		}
	}
	return all.Wait()
}

// offsets returns the offsets that each reader of a file reads.
func (w readPattern) offsets(size int64) (readers [][]int64) {
	var all []int64
	for off := int64(0); off+blockSize <= size; off += blockSize {
		all = append(all, off)
	}
	if !w.random {
		return [][]int64{all}
	}

	for range randomJobs {
		var picked []int64
		for _, i := range rand.Perm(len(all))[:randomBlocks(size)] {
			picked = append(picked, all[i])
		}
		readers = append(readers, picked)
	}
	return readers
}

// cacheMisses returns the offsets that each reader is the first to read, if all advance in step.
func cacheMisses(readers [][]int64) [][]int64 {
	misses := make([][]int64, len(readers))
	seen := map[int64]bool{}
	for step := range readers[0] {
		for i, offsets := range readers {
			off := offsets[step]
			if !seen[off] {
				misses[i] = append(misses[i], off)
			}
			seen[off] = true
		}
	}
	return misses
}

// readBlocks is one reader of the read pattern. The floor cannot use fio, whose startup takes too long for
// its reads to coincide with the downloads.
func (w readPattern) readBlocks(path string, offsets []int64) (err error) {
	flags := os.O_RDONLY
	if w.direct {
		flags |= unix.O_DIRECT
	}
	f, err := os.OpenFile(path, flags, 0)
	if err != nil {
		return err
	}
	defer f.Close()

	aligned, err := unix.Mmap(-1, 0, blockSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return err
	}
	defer func() { err = joined(err, unix.Munmap(aligned)) }()

	for _, off := range offsets {
		if _, err := f.ReadAt(aligned, off); err != nil {
			return err
		}
	}
	return nil
}

// getBlocks downloads blocks of an object one after another, and computes their checksums.
func (c *coldRun) getBlocks(ctx context.Context, key string, offsets []int64) error {
	buffer := make([]byte, blockSize)
	for _, off := range offsets {
		r, err := c.raw.GetRange(ctx, key, off, blockSize)
		if err != nil {
			return err
		}
		if err := joined(readAndChecksum(r, blockSize, buffer), r.Close()); err != nil {
			return err
		}
	}
	return nil
}

func readAndChecksum(r io.Reader, size int64, buffer []byte) error {
	_, err := io.ReadFull(io.TeeReader(r, crc32.New(crc32.MakeTable(crc32.Castagnoli))), buffer[:size])
	return err
}
