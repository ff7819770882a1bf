// Statuspage takes the README's picture of the status page, and writes it to the PNG file that its
// argument names. The page is that of a real mount under a real Kafka broker, with the backup on.
//
// The program runs in namespaces of its own, with another host name and an empty /srv, so that the
// picture shows nothing of this machine.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/tierfs/tierfs/integration/internal/binaries"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/testutil/serial"
)

const (
	// binaryVariable has the path of tierfs. It is set only inside the namespaces.
	binaryVariable = "TIERFS_STATUSPAGE_BINARY"
	bucketName     = "kafka-archive"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: statuspage FILE.png")
		os.Exit(2)
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	run := isolate
	if os.Getenv(binaryVariable) != "" {
		run = photograph
	}
	err := run(ctx, os.Args[1])
	cancel()
	if err != nil {
		fmt.Fprintln(os.Stderr, "statuspage:", err)
		os.Exit(1)
	}
}

// isolate builds tierfs, and runs this program again in new namespaces.
func isolate(ctx context.Context, picture string) (err error) {
	built, err := binaries.Open()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, built.Close()) }()
	binary, err := built.Get(ctx, binaries.Release)
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	const prepare = `hostname kafka-1 && mount -t tmpfs -o size=2g disk /srv && exec "$@"`
	cmd := serial.Unshare(ctx, "", "unshare", "--uts", "sh", "-c", prepare, "sh", self, picture) // testrules: it unshares only the host name
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.Env = append(os.Environ(), binaryVariable+"="+binary)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	return cmd.Run()
}

// photograph starts a store, a mount and a broker, gives them work, and takes the picture.
func photograph(ctx context.Context, picture string) (err error) {
	install, err := kafkaserver.Locate()
	if err != nil {
		return err
	}
	scratch, err := os.MkdirTemp("", "tierfs-statuspage-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	if err := os.MkdirAll(filepath.Join(scratch, "s3", bucketName), 0o755); err != nil {
		return err
	}
	server, err := s3test.Run(filepath.Join(scratch, "s3"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, server.Stop()) }()

	// Without the benchmarks' latency, the picture would show cold reads that no real store delivers.
	link, err := proxy.StartLink(server.Endpoint)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, link.Close()) }()
	link.Latency(30 * time.Millisecond)

	r, err := rig.New(rig.Options{
		Install: install, Root: "/srv/kafka", Binary: os.Getenv(binaryVariable), Connect: true, Settings: settings,
		Store: rig.S3(link.Endpoint, s3test.Region, bucketName, s3test.AccessKey, s3test.SecretKey, server.Dir),
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	if err := work(ctx, r); err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, "chromium", "--headless", "--no-sandbox", "--disable-gpu", "--disable-background-networking",
		"--disable-component-update", "--hide-scrollbars", "--user-data-dir="+filepath.Join(scratch, "browser"), "--virtual-time-budget=2000",
		"--window-size=1120,786", "--screenshot="+picture, "http://"+r.Daemon.Admin()+"/").CombinedOutput()
	if err != nil {
		return fmt.Errorf("chromium: %w: %s", err, out)
	}
	return nil
}
