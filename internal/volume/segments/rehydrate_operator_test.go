package segments

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/base/diskpace"
)

// A large rehydration must not fill the memory that the write-back cache needs for the broker's
// writes.
func TestFlushBehind(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "segment"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	f := newFile(nil, handle.Handle{})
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
	if most > 2*flushChunkSize {
		t.Errorf("%d bytes waited for the disk", most)
	}
}

// A broker that needs a segment does not wait behind the paced writes of an operator's rehydration.
func TestBrokerEndsThePacing(t *testing.T) { bubble(t, testBrokerEndsThePacing) }

func testBrokerEndsThePacing(t *testing.T) {
	w := newWorld(t, 3)
	w.remote(0)
	f := w.segment("t-0", 0).File
	paced := w.v.Pacer.For(t.Context(), diskpace.Rehydrate)

	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() {
		_ = diskpace.Write(paced, 0, 1<<18, func(int64, int64) error { // occupies the disk
			time.Sleep(time.Minute)
			return nil
		})
	})
	synctest.Wait()
	running.Go(func() {
		if err := w.v.Transfers.RehydrateOnRequest(paced, f, nil); err != nil {
			t.Error(err)
		}
	})
	time.Sleep(time.Second)
	w.wantState("t-0", 0, Rehydrating)

	began := time.Now()
	w.do(w.v.Transfers.Rehydrate(t.Context(), f))
	if took := time.Since(began); took > 0 {
		t.Errorf("the broker waited for %v", took)
	}
	w.wantContent(w.dir("t-0"), name(0), w.logs[0])
}
