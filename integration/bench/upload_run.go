package main

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

// uploadRun uploads the same segment again and again, each time from a new volume to a new sink.
type uploadRun struct {
	bench
	// The paths of the segment, its index and its empty successor, outside of any volume.
	log, index, next string
	gib              float64 // the segment's size
}

// newUploadRun writes a segment that contains the batches so many times.
func (b bench) newUploadRun(name string, times int, batches [][]byte) (*uploadRun, error) {
	v, err := newVolume(filepath.Join(b.root, name))
	if err != nil {
		return nil, err
	}
	if _, err := v.fillWith("big-0", 1, times, batches); err != nil {
		return nil, err
	}
	files, err := filepath.Glob(filepath.Join(v.backingDir, "big-0", "*"))
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(files[1]) // the names are sorted
	if err != nil {
		return nil, err
	}
	return &uploadRun{bench: b, index: files[0], log: files[1], next: files[2], gib: float64(info.Size()) / (1 << 30)}, nil
}

// underLimit calls use with a run whose daemons have a memory limit, in bytes.
func (r uploadRun) underLimit(limit int, use func(*uploadRun) error) (err error) {
	group, err := child.NewMemoryGroup(limit)
	if err != nil {
		return err
	}
	defer func() { err = joined(err, os.Remove(group.Dir)) }()

	script := fmt.Sprintf("#!/bin/sh\necho $$ >'%s/cgroup.procs' && exec '%s' \"$@\"\n", group.Dir, r.binary)
	r.binary = filepath.Join(r.root, "limited-tierfs")
	if err := os.WriteFile(r.binary, []byte(script), 0o755); err != nil {
		return err
	}
	return use(&r)
}

// upload returns what a daemon uses while the segment is written through its mount and uploaded.
func (r *uploadRun) upload(ctx context.Context, e encoding) (_ usage, err error) {
	process, endpoint, err := startSinkProcess()
	if err != nil {
		return usage{}, err
	}
	defer func() { err = joined(err, process.Stop()) }()
	root := filepath.Join(r.root, "uploading")
	v, err := newVolume(root)
	if err != nil {
		return usage{}, err
	}
	defer func() { err = joined(joined(err, v.unmount()), os.RemoveAll(root)) }()
	store, err := r.withEncoding(ctx, sinkStore(endpoint), e, filepath.Join(root, "identity"))
	if err != nil {
		return usage{}, err
	}
	dir := filepath.Join(v.backingDir, "big-0")
	if err := os.Mkdir(dir, 0o755); err != nil {
		return usage{}, err
	}
	partition, err := os.OpenRoot(dir) // the mount will hide this directory
	if err != nil {
		return usage{}, err
	}
	defer partition.Close()
	if err := v.mountEncoded(ctx, r.bench, store); err != nil {
		return usage{}, err
	}
	used, err := v.uploadCost(ctx, partition, []string{r.log, r.index, r.next})
	if err != nil {
		return usage{}, err
	}
	err = v.until(ctx, "tierfs_stored_bytes", func(n float64) bool { return n > 0 })
	return used, joined(err, v.storedAs(ctx, e))
}

// uploadCost copies files through the mount into a partition, given by its backing directory, and
// waits for the upload that this causes. It watches for the marker, because each scrape of the
// metrics would cost the daemon CPU time.
func (v *volume) uploadCost(ctx context.Context, partition *os.Root, files []string) (usage, error) {
	pid, err := v.d.PID(daemon.Serves)
	if err != nil {
		return usage{}, err
	}
	return usageDuring(pid, func() error {
		for _, path := range files {
			if err := writeCopy(path, filepath.Join(partition.Name(), filepath.Base(path))); err != nil {
				return err
			}
		}
		err := until(ctx, 50*time.Millisecond, func() (bool, error) {
			markers, err := fs.Glob(partition.FS(), "*.uploaded")
			return len(markers) > 0, err
		})
		return joined(err, pause(ctx, 100*time.Millisecond)) // the daemon now drops the segment's pages
	})
}

// writeCopy copies a file with write(2), as a broker would write it.
func writeCopy(from, to string) error {
	src, err := os.Open(from)
	if err != nil {
		return err
	}
	defer src.Close()
	dst, err := os.Create(to)
	if err != nil {
		return err
	}
	// The wrappers hide the methods by which io would use copy_file_range(2).
	_, err = io.CopyBuffer(struct{ io.Writer }{dst}, struct{ io.Reader }{src}, make([]byte, 256<<10))
	if err = joined(err, dst.Close()); err != nil {
		return fmt.Errorf("copy %s: %w", from, err)
	}
	return nil
}
