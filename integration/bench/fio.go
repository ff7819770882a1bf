package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// fioFile is what fio reads, in MiB: small enough to stay in the page cache whole.
const fioFile = 256

// fio runs one job on a file of mib MiB and returns MiB/s.
func fio(ctx context.Context, path, rw, bs string, mib int, more ...string) (float64, error) {
	args := append([]string{
		"--name=job", "--filename=" + path, "--rw=" + rw, "--bs=" + bs, fmt.Sprintf("--size=%dm", mib),
		"--ioengine=psync", "--invalidate=0", "--fallocate=none", "--output-format=json",
	}, more...)
	return fioRate(exec.CommandContext(ctx, "fio", args...))
}

// fioRate runs fio with one job and JSON output, and returns MiB/s.
func fioRate(cmd *exec.Cmd) (float64, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return 0, fmt.Errorf("%v: %w: %s%s", cmd, err, stderr.String(), out)
	}
	var report struct {
		Jobs []struct {
			Read struct {
				BWBytes float64 `json:"bw_bytes"`
			}
			Write struct {
				BWBytes float64 `json:"bw_bytes"`
			}
		}
	}
	if err := json.Unmarshal(out, &report); err != nil || len(report.Jobs) != 1 {
		return 0, fmt.Errorf("%v did not report one job (%v): %s", cmd, err, out)
	}
	return (report.Jobs[0].Read.BWBytes + report.Jobs[0].Write.BWBytes) / (1 << 20), nil
}

// warmRead reads a file that is wholly in the page cache.
func warmRead(name, path, rw, bs string) side {
	return side{name: name, run: func(ctx context.Context) (float64, error) {
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			if _, err := fio(ctx, path, "write", "1m", fioFile, "--end_fsync=1"); err != nil {
				return 0, err
			}
			if _, err := fio(ctx, path, "read", "1m", fioFile); err != nil {
				return 0, err
			}
		}
		return fio(ctx, path, rw, bs, fioFile, "--time_based", "--runtime=1")
	}}
}

// fioRows compares reads of the mount with those of a plain directory on the same disk. The files
// are named and placed as a broker's segments are. FUSE keeps its page cache in pages of 4 KiB, as
// tmpfs does, and ext4 and XFS in larger folios: tmpfs shows what that alone costs.
func fioRows(ctx context.Context, b bench) (rows []row, err error) {
	root := filepath.Join(b.root, "fio")
	native := filepath.Join(root, "native")
	backingDir := filepath.Join(root, "data")
	for _, dir := range []string{native, backingDir} {
		if err := os.MkdirAll(filepath.Join(dir, "read-0"), 0o755); err != nil {
			return nil, err
		}
	}
	memory, err := os.MkdirTemp("/dev/shm", "tierfs-bench-")
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, os.RemoveAll(memory)) }()
	bucket, err := b.bucket()
	if err != nil {
		return nil, err
	}
	d, err := daemon.New(daemon.Options{
		Binary: b.binary, Dir: filepath.Join(root, "tierfs"), BackingDir: backingDir, Mount: writesSetting(writeback), Settings: rig.FS(bucket).Settings,
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, d.Close()) }()
	if err := d.Start(ctx); err != nil {
		return nil, err
	}
	const segment = "read-0/00000000000000000000.log"
	jobs := []struct{ what, rw, bs string }{
		{"sequential reads of 128 KiB", "read", "128k"},
		{"random reads of 4 KiB", "randread", "4k"},
	}
	for _, job := range jobs {
		more, err := compareFirst(ctx, b.rounds, "fio, "+job.what+" from the page cache", "MiB/s",
			warmRead("tierfs", filepath.Join(d.Mountpoint(), segment), job.rw, job.bs),
			warmRead("native", filepath.Join(native, segment), job.rw, job.bs),
			warmRead("tmpfs", filepath.Join(memory, "file"), job.rw, job.bs))
		if err != nil {
			return nil, err
		}
		more[0].goal = "0.9"
		rows = append(rows, more...)
	}
	return rows, nil
}
