package kafkaapi

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// A bounded job must not succeed without a partition's records.
func TestPartitionThatTheStoreLacks(t *testing.T) {
	for name, prepare := range map[string]func(*world){
		"no volume has it": func(w *world) { w.store() },
		"the backup omits it": func(w *world) {
			w.replica.Backup()
			w.replica.Log("t-0")
			w.replica.PutManifests()
		},
		"its sealed segments are not uploaded": func(w *world) {
			w.replica.Log("t-0").Active = 10
			w.replica.PutManifests()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				w.replica.Log("t-1").Upload(0, 10)
				w.saveState(clusterstate.Topic{Name: "t", ID: catalogtest.TopicID, Partitions: 2})
				prepare(w)
				c := w.start()

				for _, c.committed = range []bool{false, true} {
					for _, timestamp := range []int64{earliestOffset, latestOffset, 0} {
						wantCode(t, "an offset", c.listOffset(timestamp).ErrorCode, kerr.LeaderNotAvailable)
					}
					c.expect(0, 0, kerr.NotLeaderForPartition)
				}
				if got := c.fetchAll("t", 0, 0)[1]; len(got.RecordBatches) == 0 {
					t.Errorf("the other partition has %+v", got)
				}
				w.wantLogged("t-0: the store lacks", true)

				w.replica.Log("t-0").Tail(0, 5)
				w.publish()
				c.expect(0, 5, nil)
			})
		})
	}
}

func TestEmptyPartitionStaysEmpty(t *testing.T) {
	for _, start := range []uint64{0, 10} {
		for _, backup := range []bool{false, true} {
			inBubble(t, func(t *testing.T, w *world) {
				l := w.replica.Log("t-0", [2]uint64{0, start})
				l.Start, l.Active = start, start
				w.replica.PutManifests()
				if backup {
					w.replica.Backup()
				}

				c := w.start()
				c.wantOffset(latestOffset, int64(start))
				c.expect(int64(start), int64(start), nil)
			})
		}
	}
}

// A consumer of all topics must neither wait for such a topic, nor take it for empty.
func TestTopicWithoutTieringNeedsItsName(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("u-0").Tail(0, 10)
		w.replica.Backup()
		w.replica.Topic = otherTopicID
		w.replica.Log("t-0")
		w.replica.PutManifests()

		if names := w.start().topicNames(); !slices.Equal(names, []string{"u"}) {
			t.Errorf("got the topics %v", names)
		}
		w.wantLogged("tiering is off", true)

		w.follow.Topics = []string{"t"}
		wantCode(t, "the end offset", w.start().listOffset(latestOffset).ErrorCode, kerr.LeaderNotAvailable)
	})
}
