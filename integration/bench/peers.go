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
	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/testserver"
	"github.com/tierfs/tierfs/objstore/s3/s3test"
)

const peerTimeout = 20 * time.Second

// No one configuration of rclone suits both scans and random reads, so each job gets its own. A
// scan is faster without the disk cache. A random read needs two GETs without it.
const (
	rcloneScanFlags   = "--vfs-read-chunk-streams 16 --vfs-read-chunk-size 8M"
	rcloneRandomFlags = "--vfs-cache-mode full --vfs-read-chunk-size 256k --buffer-size 0"
)

// A peerCommand mounts the bucket at dir with another program, which may keep files in state.
type peerCommand func(dir, state string) (*exec.Cmd, error)

// peer runs a job on the objects of the segments. Each round has a new mount, which has cached only
// the files' names and attributes.
func (c *coldRun) peer(name string, command peerCommand, job readJob) side {
	return side{name: name, run: func(ctx context.Context) (_ float64, err error) {
		state, err := os.MkdirTemp(c.b.root, "peer-")
		if err != nil {
			return 0, err
		}
		dir := filepath.Join(state, "mount")
		unmount, err := mountPeer(ctx, command, dir, state)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", name, err)
		}
		defer func() {
			err = errors.Join(err, unmount(), os.RemoveAll(state))
			unix.Sync()
		}()
		var paths []string
		for _, key := range c.keys {
			path := filepath.Join(dir, key)
			if _, err := os.Stat(path); err != nil {
				return 0, err
			}
			paths = append(paths, path)
		}
		return job(ctx, paths)
	}}
}

func mountPeer(ctx context.Context, command peerCommand, dir, state string) (unmount func() error, err error) {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, err
	}
	cmd, err := command(dir, state)
	if err != nil {
		return nil, err
	}
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "HOME=" + state}, cmd.Env...) // none of the user's settings
	output, err := child.NewOutput(filepath.Join(state, "output"))
	if err != nil {
		return nil, err
	}
	cmd.Stdout, cmd.Stderr = output, output
	process, err := child.Start(cmd)
	if err != nil {
		return nil, joined(fmt.Errorf("%w; `make bench` installs it", err), output.Close())
	}
	unmount = func() error { return joined(takeDown(process, dir), output.Close()) }
	err = until(ctx, 20*time.Millisecond, func() (bool, error) {
		if !process.Running() {
			return false, fmt.Errorf("it has ended (%w); its last lines:\n%s", process.Err(), output.Tail(5))
		}
		return daemon.Mounted(dir)
	})
	if err != nil {
		return nil, joined(err, unmount())
	}
	return unmount, nil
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

func (c *coldRun) rclone(flags string) peerCommand {
	return func(dir, state string) (*exec.Cmd, error) {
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
	}
}

// s3fs has its defaults and a disk cache. It reads credentials only from its own file.
func (c *coldRun) s3fs(dir, state string) (*exec.Cmd, error) {
	keys := filepath.Join(state, "keys")
	if err := os.WriteFile(keys, []byte(s3test.AccessKey+":"+s3test.SecretKey+"\n"), 0o600); err != nil {
		return nil, err
	}
	return exec.Command("s3fs", c.bucket, dir, "-f", "-o", "ro,use_path_request_style,url="+c.link.Endpoint+",endpoint="+s3test.Region+
		",passwd_file="+keys+",use_cache="+filepath.Join(state, "cache")), nil
}
