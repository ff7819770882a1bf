package chunkcache

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Fetches respect the bandwidth limit, and readers wait only for other readers.
func TestBandwidth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate = 512 << 10 // half a chunk
		f := newFixture(t, func(o *Options) { o.Bandwidth, o.ChunkSize, o.Concurrency = rate, 1<<20, 4 })
		type fetched struct {
			at time.Duration
			n  int64
		}
		var mu sync.Mutex
		var all []fetched
		began := time.Now()
		f.store.before = func(_ context.Context, g get) error {
			mu.Lock()
			defer mu.Unlock()
			all = append(all, fetched{time.Since(began), g.n})
			return nil
		}
		var total int64
		for i := range 10 {
			o, data := f.store.object(fmt.Sprint("k", i), 1<<20, 3000)
			total += o.Size
			requested := time.Now()
			f.read(o, data, 0, 1000)
			// the previous read's 32 KiB take 63 ms
			if took := time.Since(requested); took > 100*time.Millisecond {
				t.Errorf("read %d waits %v behind the fills", i, took)
			}
		}
		time.Sleep(time.Minute) // the fills wait for bandwidth
		f.waitForBackground()
		var sum int64
		for _, g := range all {
			sum += g.n
			if most := 2*rate + int64(g.at.Seconds()*rate) + 64<<10; sum > most {
				t.Errorf("%d bytes after %v", sum, g.at)
			}
		}
		if sum < total-10*4096 { // data after the first chunk is not filled
			t.Errorf("%d bytes of %d", sum, total)
		}
		if took := all[len(all)-1].at; took < time.Duration(sum-2*rate)*time.Second/rate || took > time.Duration(total)*time.Second/rate {
			t.Errorf("it took %v", took)
		}
	})
}
