package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// peerBinaries has the paths of the peers that `make bench` cannot install. A peer without a path
// does not run.
type peerBinaries struct{ juiceFS, geeseFS, mountpointS3 string }

func (p peerBinaries) byName() map[string]string {
	return map[string]string{juiceFS: p.juiceFS, geeseFS: p.geeseFS, mountpointS3: p.mountpointS3}
}

// check fails if a named binary does not start, before any time is spent on measurements.
func (p peerBinaries) check(ctx context.Context) error {
	for name, binary := range p.byName() {
		if binary == "" {
			continue
		}
		cmd := exec.CommandContext(ctx, binary, "--version")
		cmd.Env = peerEnvironment(os.TempDir())
		version, err := cmd.CombinedOutput()
		if err != nil {
			return fmt.Errorf("the binary of %s does not work: %w: %s", name, err, version)
		}
		fmt.Fprintf(os.Stderr, "%s: %s\n", name, strings.TrimSpace(string(version)))
	}
	return nil
}

// notRun returns a sentence that names the peers with which no row compares, or "".
func (p peerBinaries) notRun(rows []row) string {
	var missing []string
	for name, binary := range p.byName() {
		if slices.ContainsFunc(rows, func(r row) bool { return r.right == name }) {
			continue
		}
		if binary == "" {
			name += " (no binary was named)"
		}
		missing = append(missing, name)
	}
	if len(missing) == 0 {
		return ""
	}
	slices.Sort(missing)
	return " Not run: " + strings.Join(missing, ", ") + "."
}

// juiceFS creates a JuiceFS file system in the bucket, and copies the segments into it, because
// JuiceFS reads only its own format.
func (c *coldRun) juiceFS(ctx context.Context) (peer, error) {
	home, err := os.MkdirTemp(c.b.root, "juicefs-")
	if err != nil {
		return peer{}, err
	}
	metadata := "badger://" + filepath.Join(home, "metadata")
	const region = "MINIO_REGION=" + s3test.Region

	format := exec.CommandContext(ctx, c.b.peers.juiceFS, "--no-agent", "format", "--storage=minio", "--bucket="+c.link.Endpoint+"/"+c.bucket,
		"--access-key="+s3test.AccessKey, "--secret-key="+s3test.SecretKey, metadata, "juicefs")
	format.Env = append(peerEnvironment(home), region)
	if err := runSilently(format); err != nil {
		return peer{}, err
	}

	p := peer{name: juiceFS, command: func(dir, state string) (*exec.Cmd, error) {
		cmd := exec.Command(c.b.peers.juiceFS, "--no-agent", "mount", "--no-usage-report", "--metrics=127.0.0.1:0", "--backup-meta=0",
			"--buffer-size=1024", "--max-readahead=256", "--cache-size=0", "--max-fuse-io=1M", "--cache-dir="+filepath.Join(state, "cache"),
			metadata, dir)
		// Without JFS_SUPERVISOR, a child process would serve the mount, and its CPU time would not count.
		cmd.Env = []string{region, fmt.Sprint("JFS_SUPERVISOR=", os.Getpid())}
		return cmd, nil
	}}
	err = c.withPeer(ctx, p, func(_ int, dir string) error {
		for i, key := range c.keys {
			name := fmt.Sprint("segment-", i)
			if err := copyInto(filepath.Join(dir, name), filepath.Join(c.store.Root, key)); err != nil {
				return err
			}
			p.files = append(p.files, name)
		}
		return nil
	})
	return p, err
}

// copyInto copies a large file with writes of 1 MiB.
func copyInto(to, from string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()

	target, err := os.Create(to)
	if err != nil {
		return err
	}
	_, err = io.CopyBuffer(struct{ io.Writer }{target}, struct{ io.Reader }{source}, make([]byte, 1<<20))
	return joined(err, target.Close())
}

func (c *coldRun) geeseFS() peer {
	return peer{name: geeseFS, files: c.keys, command: func(dir, _ string) (*exec.Cmd, error) {
		return exec.Command(c.b.peers.geeseFS, "-f", "-o", "ro", "--endpoint="+c.link.Endpoint, "--region="+s3test.Region,
			"--no-checksum", "--memory-limit=4000", c.bucket, dir), nil
	}}
}

func (c *coldRun) mountpointS3(w readPattern) peer {
	return peer{name: mountpointS3, files: c.keys, command: func(dir, _ string) (*exec.Cmd, error) {
		args := []string{
			"--foreground", "--read-only", "--endpoint-url=" + c.link.Endpoint, "--force-path-style", "--region=" + s3test.Region,
			"--maximum-throughput-gbps=25", "--metadata-ttl=indefinite",
		}
		// With more threads, mountpoint-s3 downloads each byte of one buffered reader four times.
		if len(c.keys) == 1 && !w.direct {
			args = append(args, "--max-threads=1")
		}
		return exec.Command(c.b.peers.mountpointS3, append(args, c.bucket, dir)...), nil
	}}
}

// runSilently runs a command whose output goes to /dev/null.
func runSilently(cmd *exec.Cmd) error {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w: %s", cmd.Path, err, &stderr)
	}
	return nil
}
