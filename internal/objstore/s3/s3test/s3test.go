// Package s3test runs a real S3 server, versitygw, for tests.
//
// The server is a separate process that keeps its buckets in a directory (which needs user extended
// attributes), listens on a free loopback port, and enforces credentials, conditions and checksums.
// It can be stopped and restarted on the same port with the same buckets. `make setup` builds it.
package s3test

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/tierfs/tierfs/internal/testutil/testserver"
)

// These are the credentials and the region that every Server accepts.
const (
	AccessKey = "tierfs-test"
	SecretKey = "tierfs-test-secret"
	Region    = "us-east-1"
)

// Server is a running or stopped server. Restart and Stop are not safe for concurrent use.
type Server struct {
	Endpoint string // http://127.0.0.1:port
	Dir      string // the directory that contains the buckets

	process *testserver.Process // nil while stopped
	buckets atomic.Int64        // number of buckets created
}

// Start starts a server on a temporary directory and stops it when t ends.
func Start(t testing.TB) *Server {
	t.Helper()
	s, err := Run(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Stop(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// Run starts a server on dir. The caller must call Stop.
func Run(dir string) (*Server, error) {
	s := &Server{Endpoint: "http://127.0.0.1:0", Dir: dir}
	return s, s.Restart()
}

// Restart starts a stopped server again on its port, and returns when it responds.
func (s *Server) Restart() error {
	if s.process != nil {
		return errors.New("the S3 server is running")
	}
	path, err := testserver.Program("versitygw")
	if err != nil {
		return err
	}
	cmd := exec.Command(path, s.Dir, strings.TrimPrefix(s.Endpoint, "http://"), Region, AccessKey, SecretKey)
	process, endpoint, err := testserver.Start(cmd, "listening on ")
	if err == nil {
		s.process = process
		s.Endpoint = endpoint
	}
	return err
}

// Stop stops the server and waits for it. It does nothing if the server is already stopped.
func (s *Server) Stop() error {
	if s.process == nil {
		return nil
	}
	err := s.process.Stop()
	s.process = nil
	return err
}

// Bucket creates a bucket with an unused name and returns the name.
func (s *Server) Bucket(t testing.TB) string {
	t.Helper()
	name, err := s.MakeBucket(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return name
}

// MakeBucket is like Bucket, for callers that are not tests.
func (s *Server) MakeBucket(ctx context.Context) (string, error) {
	// The name includes the time, because the directory may contain buckets of earlier runs.
	name := fmt.Sprintf("bucket-%d-%d", time.Now().UnixNano(), s.buckets.Add(1))
	_, err := s.client(oneShot()).CreateBucket(ctx, &s3.CreateBucketInput{Bucket: &name})
	if err != nil {
		return "", fmt.Errorf("create bucket %s: %w", name, err)
	}
	return name, nil
}
