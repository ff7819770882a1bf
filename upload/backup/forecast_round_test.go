//go:build nightly

package backup_test

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/upload/backup"
	"github.com/tierfs/tierfs/upload/backup/backuptest"
)

// packMeter counts the bytes of the uploaded packs and indexes.
type packMeter struct {
	objstore.Store
	packs, indexes atomic.Int64
}

func (m *packMeter) Put(ctx context.Context, key string, body objstore.Body, o objstore.PutOptions) (objstore.PutResult, error) {
	if _, isIndex := tail.ParseIndexKey(key); isIndex {
		m.indexes.Add(body.Size)
	} else {
		m.packs.Add(body.Size)
	}
	return m.Store.Put(ctx, key, body, o)
}

// The forecast agrees with what a real backup uploads for partitions that roll at different times.
func TestForecastOfARound(t *testing.T) {
	for _, c := range []struct{ partitions, rollEvery, record int }{{16, 10, 1000}, {16, 45, 1000}, {16, 300, 1000}, {16, 1000, 1000}, {2, 130, 128 << 10}} {
		store := &packMeter{Store: sim.New(sim.Options{})}
		v := backuptest.NewVolume("v")
		now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
		b := backup.New(backup.Options{Volume: v, Store: bucket.Plain(store), Interval: time.Minute, History: defaultHistory, Now: func() time.Time { return now }})
		var logs []*backuptest.Partition
		for i := range c.partitions {
			logs = append(logs, v.Create(fmt.Sprint("t-", i), "AAAAAAAAAAAAAAAAAAAAAQ", 0))
		}

		values := [][]byte{make([]byte, c.record)}
		for round := range 2 * c.rollEvery {
			if round == c.rollEvery { // each partition has rolled
				store.packs.Store(0)
				store.indexes.Store(0)
			}
			now = now.Add(time.Minute)
			for i, p := range logs {
				if (round+i*c.rollEvery/c.partitions)%c.rollEvery == 0 {
					p.Roll()
					p.Uploaded = p.End
				}
				p.Append(kafka.EncodeBatch(p.End, now, values))
				p.Watermark = p.End
			}
			if err := b.Round(t.Context()); err != nil {
				t.Fatal(err)
			}
		}

		growth := backup.Growth{Rate: float64(len(kafka.EncodeBatch(0, now, values))) / 60, RollInterval: time.Duration(c.rollEvery) * time.Minute}
		forecast := backup.ForecastRound(growth, time.Minute)
		n := int64(c.partitions * c.rollEvery)
		counted := store.packs.Load() / n
		t.Logf("%+v: %d bytes of packs and %d of indexes per partition and round; the forecast is %+v", c, counted, store.indexes.Load()/n, forecast)
		if math.Abs(forecast.Bytes/float64(counted)-1) > 0.15 {
			t.Errorf("%+v: the forecast differs by more than 15 %%", c)
		}
	}
}
