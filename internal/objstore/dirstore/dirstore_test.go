package dirstore_test

import (
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func open(t testing.TB, dir string) *dirstore.Store {
	t.Helper()
	s, err := dirstore.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// A directory as a store passes the contract suite of all stores.
func TestStore(t *testing.T) {
	storetest.Run(t, "fs", func(t testing.TB) objstore.Store { return open(t, t.TempDir()) })
}

// A directory as a store passes the contract's tests of deadlines.
func TestDeadlines(t *testing.T) {
	storetest.Deadlines(t, func(t testing.TB) objstore.Store { return open(t, t.TempDir()) })
}
