//go:build nightly

package backup_test

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/upload/backup"
	"github.com/tierfs/tierfs/upload/backup/backuptest"
)

// The forecast and the status agree with a listing of the packs that a real backup leaves.
func TestSizeOfThePacks(t *testing.T) {
	const partitions, rounds = 16, 700
	for name, shape := range map[string]func(i int) (rollEvery, phase, record int){
		"rolling together": func(int) (int, int, int) { return 400, 0, 200 },
		"staggered":        func(i int) (int, int, int) { return 400, i * 25, 200 },
		"fast and slow":    func(i int) (int, int, int) { return 10 + i*i*3, i, 1000 / (1 + i) },
	} {
		store := sim.New(sim.Options{})
		v := backuptest.NewVolume("v")
		now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
		b := backup.New(backup.Options{Volume: v, Store: bucket.Plain(store), Interval: time.Minute, History: defaultHistory, Now: func() time.Time { return now }})
		var logs []*backuptest.Partition
		for i := range partitions {
			logs = append(logs, v.Create(fmt.Sprint("t-", i), "AAAAAAAAAAAAAAAAAAAAAQ", 0))
		}
		growth := make([]backup.Growth, partitions)
		for round := range rounds {
			now = now.Add(time.Minute)
			for i, p := range logs {
				rollEvery, phase, record := shape(i)
				batch := kafka.EncodeBatch(p.End, now, [][]byte{make([]byte, record)})
				if (round+phase)%rollEvery == 0 {
					p.Roll()
					p.Uploaded = p.End
					growth[i] = backup.Growth{
						Rate: float64(len(batch)) / 60, Before: time.Duration(round) * time.Minute, RollInterval: time.Duration(rollEvery) * time.Minute,
					}
				}
				p.Append(batch)
				p.Watermark = p.End
				growth[i].ActiveBytes += int64(len(batch))
				growth[i].ActiveAge += time.Minute
			}
			if err := b.Round(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		var listed, active int64
		if err := bucket.PagerOf(store, v.Location().PackPrefix()).Each(t.Context(), func(o objstore.Info) { listed += o.Size }); err != nil {
			t.Fatal(err)
		}
		for _, g := range growth {
			active += g.ActiveBytes
		}
		forecast := backup.ForecastPacks(growth, time.Minute)
		t.Logf("%s: %d bytes of packs for %d of active segments; the forecast is %d", name, listed, active, forecast)
		if math.Abs(float64(forecast)/float64(listed)-1) > 0.1 || b.Status().StoredBytes != listed {
			t.Errorf("%s: the listing has %d bytes, the forecast %d and the status %d", name, listed, forecast, b.Status().StoredBytes)
		}
	}
}

func BenchmarkForecastOfAWeek(b *testing.B) {
	const week = 7 * 24 * time.Hour
	var all []backup.Growth
	for i := range 3000 {
		age := week / 3000 * time.Duration(i)
		all = append(all, backup.Growth{ActiveBytes: int64(100 * age.Seconds()), ActiveAge: age, Rate: 100, Before: week, RollInterval: week})
	}
	for b.Loop() {
		b.ReportMetric(float64(backup.ForecastPacks(all, time.Minute))/(1500*100*week.Seconds()), "packs/active")
	}
}

// defaultHistory is the default of backup.history. The forecasts omit the rewrites that a shorter one causes.
func defaultHistory(string) time.Duration { return 24 * time.Hour }
