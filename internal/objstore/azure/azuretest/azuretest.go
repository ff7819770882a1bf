// Package azuretest runs azurite, an emulator of Azure Blob Storage, for tests.
//
// The server is a separate process that keeps everything in memory, listens on a free loopback
// port, and enforces keys, conditions and checksums. `make setup` installs it under build/azurite.
package azuretest

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore/azure/wire"
	"github.com/tierfs/tierfs/internal/objstore/transport"
	"github.com/tierfs/tierfs/internal/testutil/testserver"
)

// These are the credentials that a Server accepts.
const (
	Account    = "tierfstest"
	AccountKey = "dGllcmZzLXRlc3Qtc2VjcmV0LXRpZXJmcy10ZXN0LXNlY3JldA=="
)

// Server is a running server.
type Server struct {
	Origin   string // http://127.0.0.1:port
	Endpoint string // the account's endpoint, Origin/Account

	process    *testserver.Process
	containers atomic.Int64 // number of containers created
}

// Start starts a server and stops it when t ends.
func Start(t testing.TB) *Server {
	t.Helper()
	s, err := run(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.process.Stop(); err != nil {
			t.Error(err)
		}
	})
	return s
}

func run(dir string) (*Server, error) {
	main, err := testserver.Program("azurite/node_modules/azurite/dist/src/blob/main.js")
	if err != nil {
		return nil, err
	}
	cmd := exec.Command("node", main, "--blobHost", "127.0.0.1", "--blobPort", "0",
		"--inMemoryPersistence", "--disableProductStyleUrl", "--disableTelemetry", "--silent")
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "AZURITE_ACCOUNTS="+Account+":"+AccountKey)
	s := &Server{}
	s.process, s.Origin, err = testserver.Start(cmd, "successfully listens on ")
	s.Endpoint = s.Origin + "/" + Account
	return s, err
}

// Container creates a container with an unused name and returns the name.
func (s *Server) Container(t testing.TB) string {
	t.Helper()
	name := fmt.Sprintf("container-%d", s.containers.Add(1))
	if err := s.make(t.Context(), name); err != nil {
		t.Fatal(err)
	}
	return name
}

func (s *Server) make(ctx context.Context, name string) error {
	key, err := base64.StdEncoding.DecodeString(AccountKey)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, s.Endpoint+"/"+name+"?restype=container", nil)
	if err != nil {
		return err
	}
	req.Header.Set("x-ms-version", "2023-11-03")
	req.Header.Set("x-ms-date", time.Now().UTC().Format(http.TimeFormat))
	wire.Sign(req, Account, key)
	pool, err := transport.Transport(transport.Options{}, time.Minute)
	if err != nil {
		return err
	}
	defer pool.CloseIdleConnections()
	if _, _, err := transport.Document(transport.Client(pool), req); err != nil {
		return fmt.Errorf("create container %s: %w", name, err)
	}
	return nil
}
