// Versitygw is a real S3 server for tests: it keeps its buckets in a directory, which needs user
// extended attributes, and enforces credentials, conditions and checksums.
//
// It is a separate module, so its dependencies are neither linked into tierfs nor needed to build
// it.
package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/versity/versitygw/backend/meta"
	"github.com/versity/versitygw/backend/posix"
	"github.com/versity/versitygw/embedgw"
)

func main() {
	if len(os.Args) != 6 {
		fmt.Fprintln(os.Stderr, "usage: versitygw DIRECTORY ADDRESS REGION ACCESS_KEY SECRET_KEY")
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if err := serve(ctx, os.Args[1], os.Args[2], os.Args[3], os.Args[4], os.Args[5]); err != nil {
		fmt.Fprintln(os.Stderr, "versitygw:", err)
		os.Exit(1)
	}
}

func serve(ctx context.Context, dir, addr, region, access, secret string) error {
	addr, err := free(addr)
	if err != nil {
		return err
	}

	// The gateway allocates a buffer for each ranged GET. With its default of 1 MiB, that takes half of
	// its CPU time.
	store, err := posix.New(dir, meta.XattrMeta{}, posix.PosixOpts{Concurrency: 64, IOBufferSize: 64 << 10})
	if err != nil {
		return err
	}
	defer store.Shutdown()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error, 1)
	go func() {
		done <- embedgw.RunVersityGW(ctx, sendfileStore{store}, &embedgw.Config{
			RootUserAccess: access, RootUserSecret: secret, Region: region,
			Ports: []string{addr}, MaxConnections: 512, MaxRequests: 512, MultipartMaxParts: 10000,
			KeepAlive: true, Quiet: true,
		})
	}()
	for { // the gateway does not signal when it is listening
		if c, err := net.DialTimeout("tcp", addr, time.Second); err == nil {
			c.Close()
			fmt.Println("listening on http://" + addr)
			return <-done
		}
		select {
		case err := <-done:
			return errors.Join(errors.New("it does not listen"), err)
		case <-time.After(2 * time.Millisecond):
		}
	}
}

// free returns addr with port 0 replaced by a free port.
func free(addr string) (string, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return "", err
	}
	defer l.Close()
	return l.Addr().String(), nil
}
