package volume

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/linux/diskpacer"
)

// A broker that needs a segment does not wait behind the paced writes of an operator's rehydration.
func TestBrokerEndsThePacing(t *testing.T) { bubble(t, testBrokerEndsThePacing) }

func testBrokerEndsThePacing(t *testing.T) {
	w := newWorld(t, 3)
	w.remote(0)
	f := w.segment("t-0", 0).File
	paced := w.v.Pacer.For(t.Context(), diskpacer.Rehydrate)

	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() {
		_ = diskpacer.Write(paced, 0, 1<<18, func(int64, int64) error { // occupies the disk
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
