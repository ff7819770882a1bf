// Demo demonstrates tierfs on this machine in about two minutes, with a real Kafka broker and the
// embedded store.
//
// It works in a temporary directory and leaves no mount, process or file behind, even when it fails
// or is interrupted. Exit status 0 means that every step had the result that it describes.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/tierfs/tierfs/integration/internal/binaries"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

func main() {
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	cancel()
	if err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) (err error) {
	install, err := kafkaserver.Locate()
	if err != nil {
		return err
	}
	root, err := os.MkdirTemp("", "tierfs-demo-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(root)) }()
	built, err := binaries.Open()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, built.Close()) }()
	binary, err := built.Get(ctx, binaries.Release)
	if err != nil {
		return err
	}
	bucket := filepath.Join(root, "bucket")
	home := filepath.Join(root, "home")
	if err := errors.Join(os.Mkdir(bucket, 0o755), os.Mkdir(home, 0o755)); err != nil {
		return err
	}
	limit := 2 * wait.Timeout()
	// The limit excludes compilation, which takes minutes the first time.
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("not done within %v", limit))
	defer cancel()
	store := rig.FS(bucket)
	store.Env = []string{"TIERFS_STORE_SHARE=auto"} // the default, which the rig turns off for a single broker
	s := &story{store: store, started: time.Now(), options: rig.Options{
		Install: install, Root: home, Binary: binary, Store: store, Connect: true, ClusterID: firstCluster,
		Settings: "[backup]\nenabled = true\ninterval = \"2 s\"\n",
	}}
	s.rig, err = rig.New(s.options)
	if err != nil {
		return err
	}
	defer func() {
		if closeErr := s.rig.Close(); closeErr != nil && ctx.Err() == nil {
			err = errors.Join(err, closeErr)
		}
		if err == nil {
			fmt.Println("\nThe demo has stopped its processes, unmounted tierfs and removed its files.")
		}
	}()
	for _, step := range []func(context.Context) error{
		s.native, s.refused, s.adopt, s.evict, s.readCold, s.kill, s.restart, s.truncate, s.repair,
		s.backUp, s.destroy, s.serve, s.attach, s.resume, s.mistype, s.undo,
	} {
		if err := step(ctx); err != nil {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			return fmt.Errorf("%w\nthe last lines of the tierfs log:\n%s", err, s.rig.Daemon.Log().Tail(15))
		}
	}
	return nil
}
