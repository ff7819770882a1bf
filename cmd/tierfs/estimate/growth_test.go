package estimate

import (
	"fmt"
	"math"
	"os"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/volume/retention"
)

// hourly is the size of the batch that a partition of [steadyDir] receives in each hour.
var hourly = int64(len(hourlyBatch(0, time.Now())))

func hourlyBatch(offset int, at time.Time) []byte {
	return segmenttest.KafkaBatch(uint64(offset), at, [][]byte{make([]byte, 4000)})
}

// steadyDir makes a log directory with one partition, which has the records from one hour to before
// another. The latter is now.
func steadyDir(t *testing.T, now time.Time, from, to, rollEvery int) string {
	dir := kafkaDir(t, "c", 0, "slow-0")
	for base := from; base < to; base += rollEvery {
		var log []byte
		for hour := base; hour < min(to, base+rollEvery); hour++ {
			log = append(log, hourlyBatch(hour, now.Add(time.Duration(hour-to)*time.Hour))...)
		}
		write(t, dir+"/slow-0/"+segment.FormatBaseOffset(uint64(base))+".log", log)
	}
	return dir
}

func withBackup() Options {
	o := options()
	o.BackupInterval = time.Minute
	o.DeleteGrace = time.Hour
	o.History = func(string) time.Duration { return day }
	return o
}

func near(t *testing.T, what string, got, want int64) {
	t.Helper()
	if math.Abs(float64(got-want)) > 0.1*float64(want) {
		t.Errorf("%s: got %d, want %d", what, got, want)
	}
}

const week = 7 * 24 // hours

// A partition that rolls once a week has the same peak, history and advice on each day.
func TestFiguresDoNotDependOnTheDay(t *testing.T) {
	for _, hours := range []int{2, 22, 26, 100, week - 1} {
		o := withBackup()
		replica := func() string { return steadyDir(t, o.Now, week, 2*week+hours, week) }
		r := run(t, o, replica(), replica())
		at := fmt.Sprintf(" %d hours after a roll", hours)
		near(t, "the topic's peak"+at, r.Topics[0].PeakBytes, 2*(week+24)*hourly)
		near(t, "the disks' peak"+at, r.Disk.PeakAfter, 2*(week+24)*hourly)
		near(t, "the saving"+at, r.Topics[0].RollSavesBytes, 2*(week-24)*hourly)
		near(t, "the history"+at, r.Store.HistoryBytes, 24*hourly)
		if tail := int64(hours) * hourly; r.Store.TailBytes < tail || r.Store.TailBytes > 2*tail+3*hourly {
			t.Errorf("the tails%s: %d bytes for an active segment of %d", at, r.Store.TailBytes, tail)
		}
		near(t, "the tails of the adoption"+at, r.Store.AdoptionTailBytes, r.Store.TailBytes+r.Store.Bytes)
	}
}

func TestPeak(t *testing.T) {
	for name, tc := range map[string]struct {
		from, to, rollEvery int
		change              func(*retention.Rule)
		peak, saving        int64 // in hours
	}{
		"before the first roll": {0, 30, week, nil, week + 24, week - 24},
		"not tiered":            {0, 30, week, func(r *retention.Rule) { r.Tiered = false }, week, 0},
		"frequent rolls":        {0, 100, 12, nil, 36, 0},
		"Kafka deletes sooner":  {48, 100, 24, func(r *retention.Rule) { r.Age = 30 * day }, 72, 0},
		"a limit on the size":   {0, 122, 24, func(r *retention.Rule) { r.Age, r.Size = retention.Unlimited, 60*hourly }, 60, 0},
	} {
		o := options()
		rule := o.Rule("")
		if tc.change != nil {
			tc.change(&rule)
		}
		o.Rule = func(string) retention.Rule { return rule }
		topic := run(t, o, steadyDir(t, o.Now, tc.from, tc.to, tc.rollEvery)).Topics[0]
		near(t, name, topic.PeakBytes, tc.peak*hourly)
		near(t, name+", the saving", topic.RollSavesBytes, tc.saving*hourly)
	}
}

func TestWriteRequests(t *testing.T) {
	o := options()
	r := run(t, o, steadyDir(t, o.Now, 0, 50, 8), steadyDir(t, o.Now, 0, 50, 8))
	near(t, "writes", r.Store.WritesPerMonth-r.Store.PeriodicWritesPerMonth, 3*30*(writesFirst+writesFurther))
}

// Replicas upload a record once together, and the backup adds its tail and a merge for each level.
func TestUploadedBytes(t *testing.T) {
	for name, c := range map[string]struct {
		o         Options
		rollEvery int // hours
		unshared  bool
		times     int64
	}{
		"segments":        {o: options(), rollEvery: 8, times: 1},
		"before a roll":   {o: options(), rollEvery: week, times: 1},
		"without sharing": {o: options(), rollEvery: 8, unshared: true, times: 2},
		"one merge":       {o: withBackup(), rollEvery: 8, times: 3},
		"two merges":      {o: withBackup(), rollEvery: week, times: 4},
	} {
		if c.unshared {
			c.o.ShareGroup = func(string) string { return "" }
		}

		// Sparse files make the records outweigh the indexes and heartbeats.
		scale := 4 << 20 / hourly
		dirs := []string{steadyDir(t, c.o.Now, 0, 50, c.rollEvery), steadyDir(t, c.o.Now, 0, 50, c.rollEvery)}
		for _, dir := range dirs {
			for base := 0; base < 50; base += c.rollEvery {
				size := int64(min(c.rollEvery, 50-base)) * hourly * scale
				must(t, os.Truncate(dir+"/slow-0/"+segment.FormatBaseOffset(uint64(base))+".log", size))
			}
		}
		near(t, name, run(t, c.o, dirs...).Store.UploadBytesPerMonth, c.times*30*24*hourly*scale)
	}
}

func TestNoHistoryBeforeTheFirstDeletion(t *testing.T) {
	o := withBackup()
	near(t, "history", run(t, o, steadyDir(t, o.Now, 0, 50, 8)).Store.HistoryBytes, 0)
}

// The backup uploads a compacted log, and keeps the input of its weekly pass for a day.
func TestBackupOfACompactedTopic(t *testing.T) {
	o := withBackup()
	dir := steadyDir(t, o.Now, 0, week+50, week)
	write(t, dir+"/cleaner-offset-checkpoint", []byte("0\n1\nslow 0 168\n"))
	r := run(t, o, dir)
	near(t, "segments", r.Store.Bytes, week*hourly)
	near(t, "history", r.Store.HistoryBytes, 2*week*hourly/7)
	near(t, "evicted", r.Disk.Moved, 0)
	near(t, "segments without the backup", run(t, options(), dir).Store.Bytes, 0)
}

// A compacted log stays local. Its active segment has one burst, which followed an idle time.
func TestPeakOfACompactedTopic(t *testing.T) {
	for hours, warnings := range map[int64]int{2: 1, 24: 0} {
		o := options()
		dir := steadyDir(t, o.Now, 0, 51, 50)
		write(t, dir+"/cleaner-offset-checkpoint", []byte("0\n1\nslow 0 50\n"))
		written := o.Now.Add(-time.Duration(hours) * time.Hour)
		if err := os.Chtimes(dir+"/slow-0/"+segment.FormatBaseOffset(0)+".log", written, written); err != nil {
			t.Fatal(err)
		}
		r := run(t, o, dir)
		near(t, "the growth", r.Topics[0].PeakBytes-r.Topics[0].Bytes, (week/hours-1)*hourly)
		if len(r.Warnings) != warnings {
			t.Errorf("a span of %d hours: %q", hours, r.Warnings)
		}
	}
}

// Replicas divide the reads of the segments that they share, and of the backup's merges.
func TestDiskBandwidth(t *testing.T) {
	const ingest = 100 // bytes per second; a segment has the records of an hour
	for name, c := range map[string]struct {
		replicas              int
		off, unshared, backup bool
		read, merged          int64
	}{
		"one broker":       {replicas: 1, read: ingest},
		"two replicas":     {replicas: 2, read: ingest / 2},
		"without sharing":  {replicas: 2, unshared: true, read: ingest},
		"not tiered":       {replicas: 2, off: true, backup: true},
		"backup":           {replicas: 1, backup: true, read: 2 * ingest, merged: ingest},
		"backup, replicas": {replicas: 2, backup: true, read: ingest, merged: ingest / 2},
	} {
		o := options()
		o.Rule = func(string) retention.Rule { return retention.Rule{Tiered: !c.off} }
		if c.unshared {
			o.ShareGroup = func(string) string { return "" }
		}
		if c.backup {
			o.BackupInterval = time.Minute
			o.History = func(string) time.Duration { return 0 }
		}
		var dirs []string
		for range c.replicas {
			dir := kafkaDir(t, "c", 0, "t-0")
			for i, age := range []time.Duration{2 * time.Hour, time.Hour} {
				base := uint64(i + 1)
				batch := segmenttest.KafkaBatch(base, o.Now.Add(-age), [][]byte{make([]byte, 3600*ingest)})
				write(t, dir+"/t-0/"+segment.FormatBaseOffset(base)+".log", batch)
			}
			dirs = append(dirs, dir)
		}

		for _, d := range run(t, o, dirs...).Directories {
			near(t, name+": the ingest", d.IngestRate, ingest)
			near(t, name+": the reads", d.ReadRate, c.read)
			near(t, name+": the merges", d.MergeRate, c.merged)
		}
	}
}
