package cat

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// writePointWithoutTopics stores a recovery point of a client that may describe no topic.
func writePointWithoutTopics(t *testing.T, b *catalogtest.Bucket) {
	t.Helper()
	state := &clusterstate.State{Cluster: catalogtest.Cluster, Captured: time.Now()}
	p := &clusterstate.Point{State: state, Ended: time.Now()}
	if err := clusterstate.WritePoint(t.Context(), bucket.Plain(b), catalogtest.Prefix, "a", p); err != nil {
		t.Fatal(err)
	}
}

func TestUntilWithoutPointsNeedsALaterRecord(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	l := r.Log("t-0")
	upload(l, 0, l.Batches(0, 20))
	r.PutManifests()

	const unknown = "the store ends at offset 20, and is not known to have all records before"
	at := segmenttest.Time
	expect(t, b, Options{Since: at(5), Until: at(19)}, 5, 19, "")
	expect(t, b, Options{Since: at(5), Until: at(35)}, 5, 20, unknown)
	expect(t, b, Options{Since: at(25), Until: at(30)}, 0, 0, unknown)
	expect(t, b, Options{Since: at(5)}, 5, 20, "")
}

// A consumer gets no record after the time, but the aborted one shows that the log has passed it.
func TestHiddenRecordIsEvidence(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	plain := encode(0, 0, 0, -1, []writtenRecord{{timestamp: 1000}})
	open := encode(1, 1, 1<<4, 9, []writtenRecord{{offset: 1, timestamp: 3000}})
	upload(r.Log("t-0"), 0, append(plain, open...))
	r.PutManifests()

	expect(t, b, Options{Until: time.UnixMilli(2000)}, 0, 1, "")
}

func TestPointWithoutTheTopicProvesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(segmenttest.Time(1000)))
		b := catalogtest.New(t)
		r := b.Replica("a", 1, 0)
		r.Log("t-0").Upload(0, 10)
		r.PutManifests()
		r.Backup()

		early := Options{Until: time.Now()}
		time.Sleep(time.Minute)
		writePoint(t, b, 20)
		late := Options{Until: time.Now()}
		time.Sleep(10 * time.Minute)
		writePointWithoutTopics(t, b)

		expect(t, b, early, 0, 10, "Kafka had committed up to 20")
		expect(t, b, late, 0, 10, "no later recovery point has this partition")
	})
}

// Kafka can run on a directory that an unmount has handed back.
func TestUntilAfterAnUnmount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(segmenttest.Time(1000)))
		b := catalogtest.New(t)
		r := b.Replica("a", 1, 0)
		l := r.Log("t-0").Upload(0, 5).Tail(5, 10)
		r.PutManifests()
		writePoint(t, b, 10)

		time.Sleep(10 * time.Second)
		stopped := &summary.Summary{VolumeID: r.Owner.Volume, Epoch: r.Owner.Epoch, BrokerStopped: true, BrokerChanged: time.Now()}
		if err := summary.Write(t.Context(), bucket.Plain(b), catalogtest.Prefix, r.Name, stopped); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		before := Options{Until: time.Now()}
		time.Sleep(10 * time.Second)
		r.Backup()
		expect(t, b, before, 0, 10, "no later recovery point has this partition") // the broker may have been killed

		l.Final = true
		r.Finish()
		r.Backup()

		time.Sleep(10 * time.Second)
		after := Options{Until: time.Now()}
		expect(t, b, before, 0, 10, "")
		expect(t, b, after, 0, 10, "Kafka may have run without tierfs")
		expect(t, b, Options{}, 0, 10, "")
		expectPending(t, b, after, 0)
	})
}
