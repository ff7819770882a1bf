package volume

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
)

// A large rehydration must not fill the memory that the write-back cache needs for the broker's
// writes.
func TestFlushBehind(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "segment"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	f := newFile(new(Table), linux.Handle{})
	f.ensureTransfer().rehydration = &rehydration{pacing: t.Context(), f: f, fd: int(file.Fd()), pace: func(context.Context, int) error { return nil }}
	piece, most := bytes.Repeat([]byte("x"), 1<<20), uint64(0)
	for range 40 {
		if _, err := f.transferInfo().rehydration.Write(piece); err != nil {
			t.Fatal(err)
		}
		var st unix.Cachestat_t
		if err := unix.Cachestat(uint(file.Fd()), &unix.CachestatRange{}, &st, 0); err != nil {
			t.Skip(err) // Linux before 6.5
		}
		most = max(most, (st.Dirty+st.Writeback)*uint64(os.Getpagesize()))
	}
	if most > 2*diskpacer.MaxRequest {
		t.Errorf("%d bytes waited for the disk", most)
	}
}
