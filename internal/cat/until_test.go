package cat

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// The cleaner has removed the offsets 10 to 19, perhaps in favor of records after --until.
func TestUntilInCompactedLog(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	l := r.Log("t-0").Upload(0, 10).Upload(20, 30).Tail(30, 40)
	l.Compacted, l.Contiguous = true, true
	r.PutManifests()
	r.Backup()
	for _, tc := range []struct {
		offset  *uint64
		until   uint64
		records int
		warns   bool
	}{
		{nil, 5, 5, false},
		{nil, 15, 10, true},
		{new(uint64(5)), 15, 5, false},
		{nil, 35, 25, false},
	} {
		lines, report := cat(t, b, Options{Offset: tc.offset, Until: segmenttest.Time(tc.until)})
		warns := strings.Contains(fmt.Sprint(report.Partitions[0].Findings), "written again after --until")
		if len(lines) != tc.records || warns != tc.warns || !report.Complete() {
			t.Errorf("%+v: got %d records and %+v", tc, len(lines), report)
		}
	}
}

func TestUntilBeforeDeletedRecords(t *testing.T) { synctest.Test(t, testUntilBeforeDeletedRecords) }

func testUntilBeforeDeletedRecords(t *testing.T) {
	time.Sleep(time.Until(segmenttest.Time(60_000)))
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	l := r.Log("t-0").Upload(0, 10, 20)
	r.PutManifests()
	writePoint(t, b, 20)
	expect(t, b, Options{Until: segmenttest.Time(0)}, 0, 0, "")
	for _, l.Start = range []uint64{10, 20} {
		r.PutManifests()
		expect(t, b, Options{Until: segmenttest.Time(5)}, 0, 0, fmt.Sprint("offsets below ", l.Start, " were deleted"))
	}
	afterDeletion := time.Now().Add(time.Minute)
	time.Sleep(time.Hour)
	writePoint(t, b, 20)
	expect(t, b, Options{Until: afterDeletion}, 0, 0, "")
}

func TestUntilNamesTheHistory(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	r.Log("t-0").Upload(0, 10, 20).Remove(10, 0)
	r.PutManifests()
	expect(t, b, Options{Until: segmenttest.Time(5)}, 0, 0, "--include-removed")
	lines, report := cat(t, b, Options{Until: segmenttest.Time(15)})
	if len(lines) != 5 || !report.Complete() || !strings.Contains(fmt.Sprint(report.Partitions[0].Findings), "--include-removed") {
		t.Errorf("got %d records and %+v", len(lines), report)
	}
}
