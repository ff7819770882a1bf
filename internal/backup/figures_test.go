package backup_test

import (
	"testing"

	"github.com/tierfs/tierfs/internal/backup/backuptest"
)

func simulate(t *testing.T, load backuptest.Load) backuptest.Figures {
	t.Helper()
	f, err := backuptest.Simulate(t.Context(), load)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%+v: %+v", load, f)
	if f.Puts > 5 || f.BeforeMerges > 1.2 || f.WithMerges > 4 || f.Gets > 50 {
		t.Errorf("too expensive: %+v", f)
	}
	return f
}

func TestCostOfManyPartitions(t *testing.T) {
	simulate(t, backuptest.Load{Partitions: 2000, Intervals: 5, RecordSize: 1 << 10})
}

// The indexes are largest just before a merge, so this load runs through two of them.
func TestCostOfMerges(t *testing.T) {
	f := simulate(t, backuptest.Load{Partitions: 100, Intervals: 82, RecordSize: 1 << 10})
	if f.WithMerges < f.BeforeMerges+0.5 {
		t.Errorf("nothing was merged: %+v", f)
	}
	if f.Reads > 4.1 || f.Lists > 0.3 {
		t.Errorf("too many requests for coordination: %+v", f)
	}
}

// Further replicas would only make this test slower, because one of them uploads.
func TestCostOfAQuietWeek(t *testing.T) {
	simulate(t, backuptest.Load{Brokers: 1, Partitions: 1, Intervals: backuptest.Week, RecordSize: 4 << 10})
}
