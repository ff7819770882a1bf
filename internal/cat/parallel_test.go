package cat

import (
	"bytes"
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore/readahead"
)

// gets counts the requests for records.
type gets struct{ total, most int }

// countGets prints the topic from a store with a read-ahead budget, whose GETs take time.
func countGets(t *testing.T, b *catalogtest.Bucket, size int64, o Options) (out []byte, g gets) {
	var mu sync.Mutex
	inFlight := 0
	count := func(n int) {
		mu.Lock()
		defer mu.Unlock()
		inFlight += n
		g = gets{g.total + max(n, 0), max(g.most, inFlight)}
	}
	b.SetHook(func(_ context.Context, op, key string) error {
		hasRecords := strings.HasSuffix(key, ".log") || strings.Contains(key, "/pack-")
		if op == "get" && hasRecords {
			count(1)
			time.Sleep(time.Millisecond)
			count(-1)
		}
		return nil
	})
	budget := &readahead.Budget{}
	budget.SetSize(size)
	o.Raw = true
	o = options(b, o)
	o.Store = bucket.Plain(b).WithReadAhead(budget)
	var w bytes.Buffer
	must(writeTopic(t.Context(), &w, o))
	if !budget.TryAcquire(size) {
		t.Error("a part of the budget is still reserved")
	}
	return w.Bytes(), g
}

func TestOneSegmentIsReadInParallel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := catalogtest.New(t)
		r := b.Replica("a", 1, 0)
		content, _, _ := segmenttest.Kafka(0, 800, 1, 64<<10)
		upload(r.Log("t-0"), 0, content)
		r.PutManifests()
		if _, g := countGets(t, b, 0, Options{}); g.most < 8 {
			t.Errorf("all records: %+v", g)
		}
		if _, g := countGets(t, b, 0, Options{Count: 1}); g.total != 1 {
			t.Errorf("one record: %+v", g)
		}
	})
}

func TestTailIsReadInParallel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pieces, budget = 40, 1 << 20
		b := catalogtest.New(t)
		r := b.Replica("a", 1, time.Hour)
		var bounds []uint64
		for i := range uint64(pieces + 1) {
			bounds = append(bounds, 10*i)
		}
		r.Log("t-0").Tail(bounds...)
		r.PutManifests()
		_, packs := r.Backup()
		want, g := countGets(t, b, 0, Options{})
		if g != (gets{pieces, 1}) {
			t.Errorf("without memory: %+v", g)
		}
		if got, g := countGets(t, b, budget, Options{}); !bytes.Equal(got, want) || g.total != pieces || g.most < 12 || g.most > 16 {
			t.Errorf("%d of %d bytes: %+v", len(got), len(want), g)
		}
		if _, g := countGets(t, b, budget, Options{Count: 15}); g.total != 2 {
			t.Errorf("the records of two pieces: %+v", g)
		}
		want, _ = countGets(t, b, budget, Options{Count: 100})
		flip(b, packs[10], 5, 0, 1)
		if got, _ := countGets(t, b, budget, Options{}); !bytes.Equal(got, want) {
			t.Errorf("%d bytes precede the damaged piece, want %d", len(got), len(want))
		}
	})
}
