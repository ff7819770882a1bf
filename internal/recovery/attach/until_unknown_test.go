package attach

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// No stored record is as late as --until, and one partition was emptied before that time.
func TestUntilAfterTheLastRecordNeedsAPoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(segmenttest.Time(60_000)))
		s, c := newLostCluster(t), newCluster(t, 1, 1, 1)
		emptyOrders(s, c)
		o := Options{Source: s.options(t).Source, SplitTransactions: true}
		o.Until = time.Now().Add(time.Minute)
		time.Sleep(2 * time.Minute)

		unknown := "left out orders: orders-0: the store ends at offset 30, and is not known to have all records"
		checkLines(t, describe(Generate(t.Context(), Target{Kafka: c}, o)), []string{unknown})

		s.putPoints(s.point(0, 20, 10))
		checkLines(t, describe(Generate(t.Context(), Target{Kafka: c}, o)), []string{"orders-1 20-20", "!left out"})
	})
}
