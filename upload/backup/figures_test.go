package backup_test

import (
	"os"
	"testing"

	"github.com/tierfs/tierfs/upload/backup/backuptest"
)

// scale returns the full size of a load with TIERFS_SOAK, and otherwise the small one.
func scale(small, full int) int {
	if os.Getenv("TIERFS_SOAK") != "" {
		return full
	}
	return small
}

func simulate(t *testing.T, load backuptest.Load) backuptest.Costs {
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
	simulate(t, backuptest.Load{Partitions: scale(200, 2000), Intervals: 5, RecordSize: 1 << 10})
}

// The indexes are largest just before a merge, so the small load runs through one of them and the
// full load through two.
func TestCostOfMerges(t *testing.T) {
	f := simulate(t, backuptest.Load{Partitions: scale(20, 100), Intervals: scale(55, 82), RecordSize: 1 << 10})
	if f.WithMerges < f.BeforeMerges+0.5 {
		t.Errorf("nothing was merged: %+v", f)
	}
	if f.Reads > 4.1 || f.Lists > 0.3 {
		t.Errorf("too many requests for coordination: %+v", f)
	}
}

// Further replicas would only make this test slower, because one of them uploads. The small load
// reaches the second level of merges, and TestMergesOfAWeek continues from there.
func TestCostOfAQuietWeek(t *testing.T) {
	simulate(t, backuptest.Load{Brokers: 1, Partitions: 1, Intervals: scale(850, backuptest.Week), RecordSize: 4 << 10})
}
