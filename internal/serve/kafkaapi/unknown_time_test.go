package kafkaapi

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// A job that is told that no record has its end time stops at the end of the store, and succeeds.
func TestTimeBeyondAStoreWithoutBackup(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Upload(0, 10)
		w.replica.PutManifests()
		c := w.start()

		beyond := segmenttest.Time(15).UnixMilli()
		for _, c.committed = range []bool{false, true} {
			c.wantOffset(0, 0)
			wantCode(t, "a later time", c.listOffset(beyond).ErrorCode, kerr.LeaderNotAvailable)
		}
		w.wantLogged("t-0: the store ends at offset 10", true)

		w.replica.Backup()
		w.start().wantOffset(beyond, -1)
	})
}
