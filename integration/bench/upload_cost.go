package main

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// These are the sizes of the segments that the group upload-cost uploads, in MiB. The smaller one is
// twice what the daemon keeps of backing files in the page cache.
const (
	cpuSegmentMiB  = 512
	readSegmentMiB = 256
)

// uploadCostRows measures the CPU time and the disk reads of an upload against their floors. The
// daemon and the floors work on one segment at a time, so that both have a core to themselves.
func uploadCostRows(ctx context.Context, b bench) ([]row, error) {
	batches := jsonBatches(4<<20, jsonBatchSize, nil)
	large, err := b.newUploadRun("upload-cpu", b.scaled(cpuSegmentMiB)/4, batches)
	if err != nil {
		return nil, err
	}
	rows, err := large.cpuRows(ctx)
	if err != nil {
		return nil, err
	}
	small, err := b.newUploadRun("upload-reads", b.scaled(readSegmentMiB)/4, batches)
	if err != nil {
		return nil, err
	}
	reads, err := small.readRows(ctx)
	return append(rows, reads...), err
}

// uploadRun uploads the same segment again and again, each time from a new volume to a new sink.
type uploadRun struct {
	bench
	// The paths of the segment, its index and its empty successor, outside of any volume.
	log, index, next string
	gib              float64   // the segment's size
	peaks            []float64 // the daemon's peak RSS above idle in each plain upload, in MiB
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

// cpuRows compares a plain upload with its floor, and what encryption adds with the bare cipher.
func (r *uploadRun) cpuRows(ctx context.Context) ([]row, error) {
	plain := side{name: "tierfs", run: func(ctx context.Context) (float64, error) {
		used, err := r.upload(ctx, plainEncoding, false)
		return r.perGiB(used.cpu), err
	}}
	floor := side{name: "floor (one read, the checksums and a raw PUT)", run: func(ctx context.Context) (float64, error) {
		used, err := minUploadCost(ctx, r.log)
		return r.perGiB(used.cpu), err
	}}
	upload, err := compare(ctx, 2*r.rounds, "CPU time per GiB uploaded", "ms", "at most 1.15", plain, floor)
	if err != nil {
		return nil, err
	}
	added := side{name: "tierfs", goal: "at most 2.3", run: func(ctx context.Context) (float64, error) {
		with, err := r.upload(ctx, encryptedEncoding, false)
		if err != nil {
			return 0, err
		}
		without, err := r.upload(ctx, plainEncoding, false)
		return r.perGiB(with.cpu - without.cpu), err
	}}
	cipher := side{name: "one pass of the cipher alone", run: func(context.Context) (float64, error) {
		ms, err := sealTime(int(r.gib * (1 << 30)))
		return ms / r.gib, err
	}}
	least := side{name: "floor (two passes of the cipher, one more read and the checksums)", run: func(context.Context) (float64, error) {
		used, err := minEncryptionCost(r.log)
		return r.perGiB(used.cpu), err
	}}
	encryption, err := compareAll(ctx, r.rounds*4/3, "CPU time that encryption adds per GiB uploaded", "ms", added, least, cipher)
	if err != nil {
		return nil, err
	}
	peak := row{what: "Growth of the daemon's RSS during an upload", unit: "MiB", goal: "at most 64 MiB", lefts: r.peaks}
	return slices.Concat([]row{upload}, encryption, []row{peak}), nil
}

func (r *uploadRun) perGiB(d time.Duration) float64 { return d.Seconds() * 1000 / r.gib }

// readRows runs each side once, because the bytes do not depend on the machine's speed.
func (r *uploadRun) readRows(ctx context.Context) (rows []row, err error) {
	perGiB := func(used usage) float64 { return float64(used.diskReads) / (1 << 20) / r.gib }
	once := side{name: "reading it once", run: func(ctx context.Context) (float64, error) {
		used, err := minUploadCost(ctx, r.log)
		return perGiB(used), err
	}}
	for _, source := range []struct {
		what    string
		written bool
	}{{"segment not in the page cache", false}, {"segment just written", true}} {
		var sides []side
		for _, e := range []encoding{plainEncoding, encryptedEncoding, compressedEncoding} {
			sides = append(sides, side{name: e.name, goal: "at most 1", run: func(ctx context.Context) (float64, error) {
				used, err := r.upload(ctx, e, source.written)
				return perGiB(used), err
			}})
		}
		c := comparison{what: "Disk reads per GiB uploaded, " + source.what, unit: "MiB", sides: append(sides, once)}
		for _, s := range c.sides {
			mib, err := s.run(ctx)
			if err != nil {
				return nil, fmt.Errorf("%s: %s: %w", c.what, s.name, err)
			}
			c.values = append(c.values, []float64{mib})
		}
		rows = append(rows, c.againstLast()...)
	}
	return rows, nil
}

// upload returns what a daemon uses from the roll of the segment until its upload is complete. The
// segment is either written through the mount, which then counts too, or is on the disk and uncached.
func (r *uploadRun) upload(ctx context.Context, e encoding, written bool) (_ usage, err error) {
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
	existing, created := []string{r.log, r.index}, []string{r.next}
	if written {
		existing, created = nil, slices.Concat(existing, created)
	}
	for _, path := range existing {
		if err := joined(rig.DropFile(path), os.Link(path, filepath.Join(dir, filepath.Base(path)))); err != nil {
			return usage{}, err
		}
	}
	partition, err := os.OpenRoot(dir) // the mount will hide this directory
	if err != nil {
		return usage{}, err
	}
	defer partition.Close()
	if err := v.mountEncoded(ctx, r.bench, store); err != nil {
		return usage{}, err
	}
	idle, err := memoryOf(v.d, daemon.Serves, "VmRSS")
	if err != nil {
		return usage{}, err
	}
	used, err := v.uploadCost(ctx, partition, created)
	if err != nil {
		return usage{}, err
	}
	peak, err := memoryOf(v.d, daemon.Serves, "VmHWM")
	if e == plainEncoding {
		r.peaks = append(r.peaks, peak-idle)
	}
	err = joined(err, v.until(ctx, "tierfs_stored_bytes", func(n float64) bool { return n > 0 }))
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
