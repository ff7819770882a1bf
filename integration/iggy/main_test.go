package iggy

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/iggyserver"
)

func TestMain(m *testing.M) {
	iggyserver.Main()
	status := m.Run()
	if tierfs.dir != "" {
		_ = os.RemoveAll(tierfs.dir)
	}
	os.Exit(status)
}

// tierfs is the program under test, built for the first test that mounts.
var tierfs struct {
	once sync.Once
	dir  string
	err  error
}

func buildTierfs() (string, error) {
	tierfs.once.Do(func() {
		tierfs.dir, tierfs.err = os.MkdirTemp("", "tierfs-binary-")
		tierfs.err = errors.Join(tierfs.err, daemon.Build(context.Background(), filepath.Join(tierfs.dir, "tierfs"), false))
	})
	return filepath.Join(tierfs.dir, "tierfs"), tierfs.err
}
