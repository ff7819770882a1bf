//go:build system

package dirstore_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// A large object does not stay in the page cache after its Put, and a small one does.
func TestPutDropsLargeObjectsFromPageCache(t *testing.T) {
	dir := disktest.Mount(t, disktest.Ext4, disktest.Smallest, "")
	s := open(t, dir)
	for size, want := range map[int]int64{64 << 10: 64 << 10, 4<<20 + 1: 0} {
		key := fmt.Sprint(size)
		put(t, s, key, strings.Repeat("x", size))
		f, err := os.Open(filepath.Join(dir, key))
		if err != nil {
			t.Fatal(err)
		}
		cached, err := linux.CachedBytes(int(f.Fd()))
		if err = errors.Join(err, f.Close()); err != nil || cached != want {
			t.Errorf("an object of %d bytes has %d in the page cache, want %d; error: %v", size, cached, want, err)
		}
	}
}

// A full disk is a full store, whose objects can still be read and deleted.
func TestFullDisk(t *testing.T) {
	dir := disktest.Mount(t, disktest.Ext4, disktest.Smallest, "")
	s := open(t, dir)
	put(t, s, "old", strings.Repeat("x", 1<<20))
	if err := disktest.Fill(filepath.Join(dir, "filler")); err != nil {
		t.Fatal(err)
	}

	_, err := s.Put(t.Context(), "new", objstore.BytesBody(make([]byte, 64<<10)), objstore.PutOptions{})
	if !errors.Is(err, objstore.ErrFull) {
		t.Errorf("got %v", err)
	}

	if err := s.Delete(t.Context(), "old"); err != nil {
		t.Fatal(err)
	}
	put(t, s, "new", "x")
}
