package main

import (
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
)

const (
	// A writer appends to one segment in each of digestPartitions, at digestRate bytes a second in all.
	digestPartitions = 16
	digestSegmentMiB = 128
	digestRate       = 100 << 20

	// The Helm chart's defaults for the daemon's container.
	chartRequestMiB, chartLimitMiB = 768, 1536
)

// digestMemoryRows counts the running digests that survive under memory limits of the daemon. As in a
// pod, the writer has its own memory.
func digestMemoryRows(ctx context.Context, b bench) (rows []row, err error) {
	run, err := b.newUploadRun("digests", b.scaled(digestSegmentMiB)/4, jsonBatches(4<<20, jsonBatchSize, nil))
	if err != nil {
		return nil, err
	}

	for _, limit := range []int{chartLimitMiB, chartRequestMiB, 256, 128} {
		var survived float64
		err := run.underLimit(limit<<20, func(limited *uploadRun) (err error) {
			survived, err = limited.survivingDigests(ctx)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("%d MiB: %w", limit, err)
		}

		what := fmt.Sprintf("Running digests that survive at %d MiB/s, with %d MiB for the daemon", digestRate>>20, limit)
		rows = append(rows, row{what: what, unit: fmt.Sprint("of ", digestPartitions), lefts: []float64{survived}})
	}
	return rows, nil
}

// survivingDigests writes the segments while uploads are paused, and then uploads them. An upload reads
// a segment once if its running digest has survived, and otherwise twice.
func (r *uploadRun) survivingDigests(ctx context.Context) (_ float64, err error) {
	process, endpoint, err := startSinkProcess()
	if err != nil {
		return 0, err
	}
	defer func() { err = joined(err, process.Stop()) }()

	root := filepath.Join(r.root, "writing")
	v, err := newVolume(root)
	if err != nil {
		return 0, err
	}
	defer func() { err = joined(joined(err, v.unmount()), os.RemoveAll(root)) }()
	if err := v.checkpoint(digestPartitions, "written"); err != nil {
		return 0, err
	}
	if err := v.mountEncoded(ctx, r.bench, sinkStore(endpoint)); err != nil {
		return 0, err
	}

	if _, err := v.d.Do(ctx, "pause", v.backingDir); err != nil {
		return 0, err
	}
	if err := r.writePartitions(ctx, v.backingDir); err != nil {
		return 0, err
	}

	pid, err := v.d.PID(daemon.Serves)
	if err != nil {
		return 0, err
	}
	total := r.gib * (1 << 30) * digestPartitions
	used, err := usageDuring(pid, func() error {
		if _, err := v.d.Do(ctx, "resume", v.backingDir); err != nil {
			return err
		}
		return v.until(ctx, "tierfs_upload_bytes_total", func(n float64) bool { return n >= total })
	})
	passes := float64(used.reads) / total
	return math.Round((2 - passes) * digestPartitions), err
}

// writePartitions appends the run's segment to all partitions in turn, and then seals it.
func (r *uploadRun) writePartitions(ctx context.Context, mount string) (err error) {
	var files []*os.File
	defer func() {
		for _, f := range files {
			err = joined(err, f.Close())
		}
	}()
	for n := range digestPartitions {
		dir := filepath.Join(mount, fmt.Sprint("written-", n))
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
		f, err := os.Create(filepath.Join(dir, filepath.Base(r.log)))
		if err != nil {
			return err
		}
		files = append(files, f)
	}

	if err := appendInTurn(ctx, r.log, files); err != nil {
		return err
	}

	for _, f := range files {
		for _, path := range []string{r.index, r.next} {
			if err := writeCopy(path, filepath.Join(filepath.Dir(f.Name()), filepath.Base(path))); err != nil {
				return err
			}
		}
	}
	return nil
}

// appendInTurn copies a file to all others at digestRate.
func appendInTurn(ctx context.Context, from string, files []*os.File) error {
	src, err := os.Open(from)
	if err != nil {
		return err
	}
	defer src.Close()

	due := time.Now()
	buf := make([]byte, 64<<10)
	for {
		n, err := src.Read(buf)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}

		for _, f := range files {
			if _, err := f.Write(buf[:n]); err != nil {
				return err
			}
		}
		due = due.Add(time.Duration(n*len(files)) * time.Second / digestRate)
		if err := pause(ctx, time.Until(due)); err != nil {
			return err
		}
	}
}
