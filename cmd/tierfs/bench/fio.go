package bench

import (
	"bytes"
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// jobFiles are also installed by the packages, for users to run on their own mounts.
//
//go:embed fio/*.fio
var jobFiles embed.FS

// errFioOutput means that fio's report is not that of one successful job.
var errFioOutput = errors.New("unexpected output of fio")

// writeJobFiles copies the job files to the directory fio in dir.
func writeJobFiles(dir string) error { return os.CopyFS(dir, jobFiles) }

// fioVersion returns the version of fio, and fails if fio cannot run the job files.
func fioVersion(environ []string) (string, error) {
	run := func(arg string) ([]byte, error) {
		cmd := exec.Command("fio", arg)
		cmd.Env = environ
		return cmd.Output()
	}
	version, err := run("--version")
	if err != nil {
		return "", fmt.Errorf("the benchmark needs fio; install the package fio: %w", err)
	}
	if _, err := run("--enghelp=libaio"); err != nil {
		return "", fmt.Errorf("fio lacks the engine libaio; install the package fio-engine-libaio: %w", err)
	}
	return string(bytes.TrimSpace(version)), nil
}

// fio runs a job file on the sealed segments of a partition. variables are those of the job file.
func (r *run) fio(ctx context.Context, file, partition string, variables ...string) (sample, error) {
	cmd := exec.CommandContext(ctx, "fio", "--readonly", "--output-format=json+", filepath.Join(r.Dir, "fio", file))
	cmd.Dir = filepath.Join(r.settings.Mount.Mountpoint, partition)
	cmd.Env = slices.Concat(r.options.Environ, variables, []string{"FILES=" + strings.Join(r.data.files(), ":")})
	cmd.SysProcAttr = &unix.SysProcAttr{Setpgid: true, Pdeathsig: unix.SIGKILL}
	cmd.Cancel = func() error { // a killed fio still waits for its queued reads
		return errors.Join(cmd.Process.Kill(), r.volume.detach())
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		reason, _, _ := strings.Cut(stderr.String(), "\n")
		return sample{}, fmt.Errorf("fio %s: %w: %s; %s", file, err, reason, r.volume.lastLogLine())
	}
	s, err := parseFio(out)
	if err != nil {
		return sample{}, fmt.Errorf("fio %s: %w", file, err)
	}
	return s, nil
}

// fioReport is the part of fio's json+ output that the benchmark needs.
type fioReport struct {
	Jobs []struct {
		Error int
		Read  struct {
			Bytes   int64                    `json:"io_bytes"`
			Millis  int64                    `json:"runtime"`
			Latency struct{ Bins histogram } `json:"lat_ns"`
			// Older versions of fio put the bins of the total latency here.
			Completion struct{ Bins histogram } `json:"clat_ns"`
		}
	}
}

// parseFio decodes the json+ output of one job. fio may print notes before it.
func parseFio(out []byte) (sample, error) {
	var report fioReport
	start := max(bytes.IndexByte(out, '{'), 0)
	if err := json.NewDecoder(bytes.NewReader(out[start:])).Decode(&report); err != nil {
		return sample{}, fmt.Errorf("%w: %w", errFioOutput, err)
	}
	if len(report.Jobs) != 1 {
		return sample{}, fmt.Errorf("%w: %d jobs instead of one", errFioOutput, len(report.Jobs))
	}
	if errno := report.Jobs[0].Error; errno != 0 {
		return sample{}, fmt.Errorf("%w: the job failed: %w", errFioOutput, unix.Errno(errno))
	}
	read := report.Jobs[0].Read
	elapsed := time.Duration(max(read.Millis, 1)) * time.Millisecond
	s := sample{bytes: read.Bytes, elapsed: elapsed, latencies: read.Latency.Bins}
	if len(s.latencies) == 0 {
		s.latencies = read.Completion.Bins
	}
	const most = 1 << 40 // far above any real value, and far below an overflow
	valid := s.bytes >= 0 && read.Millis >= 0 && read.Millis < most && (s.bytes == 0) == (len(s.latencies) == 0)
	for latency, count := range s.latencies {
		valid = valid && latency >= 0 && count > 0 && count < most
	}
	if !valid {
		return sample{}, fmt.Errorf("%w: the bytes, the runtime and the latency bins are inconsistent", errFioOutput)
	}
	return s, nil
}
