package catalog

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// The advice to abort an open transaction has a warning if the cleaner may have passed its records.
func TestAbortAdviceDuringCleanerPass(t *testing.T) {
	for name, tc := range map[string]struct {
		inPass bool
		first  uint64 // offset of the transaction
		warns  bool
	}{
		"the cleaner is idle":                   {false, 12, false},
		"the cleaner is in a pass":              {true, 12, true},
		"the transaction is after the segments": {true, 20, false},
	} {
		t.Run(name, func(t *testing.T) {
			b := catalogtest.New(t)
			v := b.Replica("v", 1, dead)
			stored := v.Log("t-0")
			stored.Compacted = true
			stored.Cleaner = &bucket.CleanerProgress{InPass: tc.inPass}
			stored.Upload(0, 10, 20)
			v.PutManifests()
			l := read(t, b).Logs[0]
			err := l.Transactions.ReportOpen(t.Context(), []kafka.Transaction{{ProducerID: 9, FirstOffset: tc.first}})
			if err != nil {
				t.Fatal(err)
			}
			findings := l.Findings()
			if len(findings) != 1 || !strings.Contains(findings[0].Text, "kafka-transactions.sh") {
				t.Fatalf("got %v, want the advice to abort", findings)
			}
			if warns := strings.Contains(findings[0].Text, "an abort deletes those keys"); warns != tc.warns {
				t.Errorf("the warning is there: %t, want %t; %s", warns, tc.warns, findings[0].Text)
			}
		})
	}
}
