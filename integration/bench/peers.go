package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/testserver"
)

const peerTimeout = 20 * time.Second

// No one configuration of rclone suits both scans and random reads, so each job gets its own. A
// scan is faster without the disk cache. A random read needs two GETs without it.
const (
	rcloneScanFlags   = "--vfs-read-chunk-streams 16 --vfs-read-chunk-size 8M"
	rcloneRandomFlags = "--vfs-cache-mode full --vfs-read-chunk-size 256k --buffer-size 0"
)

// A peer is another program that mounts a store.
type peer struct {
	name string
	// command returns the process that serves a mount at dir. It may keep files in state.
	command func(dir, state string) (*exec.Cmd, error)
	files   []string // the segments, relative to the mount
}

// peerSide runs a job on a peer's files.
func (c *coldRun) peerSide(p peer, job readJob) side {
	return side{name: p.name, run: func(ctx context.Context) (result float64, err error) {
		err = c.withPeerFiles(ctx, p, func(_ int, paths []string) (err error) {
			result, err = job(ctx, paths)
			return err
		})
		return result, err
	}}
}

// withPeerFiles calls use with a new mount, which has cached only the files' names and attributes.
func (c *coldRun) withPeerFiles(ctx context.Context, p peer, use func(pid int, paths []string) error) error {
	return c.withPeer(ctx, p, func(pid int, dir string) error {
		var paths []string
		for _, name := range p.files {
			path := filepath.Join(dir, name)
			if _, err := os.Stat(path); err != nil {
				return err
			}
			paths = append(paths, path)
		}
		return use(pid, paths)
	})
}

// withPeer mounts a peer, calls use, and removes the mount and its state.
func (c *coldRun) withPeer(ctx context.Context, p peer, use func(pid int, dir string) error) (err error) {
	state, err := os.MkdirTemp(c.b.root, "peer-")
	if err != nil {
		return err
	}
	dir := filepath.Join(state, "mount")
	pid, unmount, err := p.mount(ctx, dir, state)
	if err != nil {
		return fmt.Errorf("%s: %w", p.name, err)
	}
	defer func() {
		err = errors.Join(err, unmount(), os.RemoveAll(state))
		unix.Sync()
	}()

	if err := use(pid, dir); err != nil {
		return fmt.Errorf("%s: %w", p.name, err)
	}
	return nil
}

// peerEnvironment has none of the user's settings. It names the credentials and the region, so that no
// AWS SDK searches for them.
func peerEnvironment(home string) []string {
	return []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + home, "AWS_EC2_METADATA_DISABLED=true", "AWS_REGION=" + s3test.Region,
		"AWS_ACCESS_KEY_ID=" + s3test.AccessKey, "AWS_SECRET_ACCESS_KEY=" + s3test.SecretKey,
	}
}

func (p peer) mount(ctx context.Context, dir, state string) (pid int, unmount func() error, err error) {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return 0, nil, err
	}
	cmd, err := p.command(dir, state)
	if err != nil {
		return 0, nil, err
	}
	cmd.Env = append(peerEnvironment(state), cmd.Env...)
	output, err := child.NewOutput(filepath.Join(state, "output"))
	if err != nil {
		return 0, nil, err
	}
	cmd.Stdout, cmd.Stderr = output, output

	process, err := child.Start(cmd)
	if err != nil {
		return 0, nil, joined(fmt.Errorf("%w; `make bench` installs rclone and s3fs", err), output.Close())
	}
	unmount = func() error { return joined(takeDown(process, dir), output.Close()) }

	ctx, cancel := context.WithTimeoutCause(ctx, peerTimeout, fmt.Errorf("it has not mounted within %v", peerTimeout))
	defer cancel()
	err = until(ctx, 20*time.Millisecond, func() (bool, error) {
		if !process.Running() {
			return false, fmt.Errorf("it has ended with exit status %d", process.ExitCode())
		}
		return daemon.Mounted(dir)
	})
	if err != nil {
		err = fmt.Errorf("%w; its last lines:\n%s", err, output.Tail(5))
		return 0, nil, joined(err, unmount())
	}
	return process.PID(), unmount, nil
}

// takeDown unmounts, whatever state the program is in, and ends it.
func takeDown(process *child.Process, dir string) error {
	mounted, err := daemon.Mounted(dir)
	if err == nil && mounted {
		err = unix.Unmount(dir, 0)
	}
	if err != nil {
		err = joined(err, unix.Unmount(dir, unix.MNT_DETACH))
	}
	return joined(err, process.Stop(peerTimeout))
}

func (c *coldRun) rclone(flags string) peer {
	return peer{name: rclone, files: c.keys, command: func(dir, state string) (*exec.Cmd, error) {
		root, err := testserver.ModuleRoot()
		if err != nil {
			return nil, err
		}
		args := []string{"mount", ":s3:" + c.bucket, dir, "--read-only", "--use-server-modtime", "--config", filepath.Join(state, "none")}
		cmd := exec.Command(filepath.Join(root, "build/rclone/bin/rclone"), append(args, strings.Fields(flags)...)...)
		cmd.Env = []string{
			"RCLONE_S3_PROVIDER=Other", "RCLONE_S3_FORCE_PATH_STYLE=true", "RCLONE_S3_REGION=" + s3test.Region, "RCLONE_S3_ENDPOINT=" + c.link.Endpoint,
			"RCLONE_S3_ACCESS_KEY_ID=" + s3test.AccessKey, "RCLONE_S3_SECRET_ACCESS_KEY=" + s3test.SecretKey,
		}
		return cmd, nil
	}}
}

// s3fs has its defaults and a disk cache. It reads its credentials from a file.
func (c *coldRun) s3fs() peer {
	return peer{name: s3fs, files: c.keys, command: func(dir, state string) (*exec.Cmd, error) {
		keys := filepath.Join(state, "keys")
		if err := os.WriteFile(keys, []byte(s3test.AccessKey+":"+s3test.SecretKey+"\n"), 0o600); err != nil {
			return nil, err
		}
		return exec.Command("s3fs", c.bucket, dir, "-f", "-o", "ro,use_path_request_style,url="+c.link.Endpoint+",endpoint="+s3test.Region+
			",passwd_file="+keys+",use_cache="+filepath.Join(state, "cache")), nil
	}}
}
