package cat

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// writePoint stores a recovery point of the present time, at which t-0 ends at an offset.
func writePoint(t *testing.T, b *catalogtest.Bucket, end int64) {
	t.Helper()
	topic := clusterstate.Topic{Name: "t", ID: catalogtest.TopicID, Partitions: 1, Replicas: 1}
	p := &clusterstate.Point{
		State: &clusterstate.State{Cluster: catalogtest.Cluster, Captured: time.Now(), Topics: []clusterstate.Topic{topic}},
		Ended: time.Now(),
		Logs:  map[string][]clusterstate.Log{topic.ID: {{End: end}}},
	}
	if err := clusterstate.WritePoint(t.Context(), bucket.Plain(b), catalogtest.Prefix, "a", p); err != nil {
		t.Fatal(err)
	}
}

func expectPending(t *testing.T, b *catalogtest.Bucket, o Options, want int) {
	t.Helper()
	o = options(b, o)
	s, _, err := Select(t.Context(), must(catalog.Open(t.Context(), o.Options)), o)
	if err != nil {
		t.Fatal(err)
	}
	if got := must(s.Pending(t.Context())); got != want {
		t.Errorf("%d partitions are pending, want %d", got, want)
	}
}

func TestUntilNeedsALaterPoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(segmenttest.Time(1000)))
		b := catalogtest.New(t)
		r := b.Replica("a", 1, 0)
		l := r.Log("t-0").Upload(0, 10)
		r.PutManifests()
		r.Backup()
		writePoint(t, b, 10)

		time.Sleep(30 * time.Second)
		o := Options{Until: time.Now()}
		expectPending(t, b, o, 1)
		expect(t, b, o, 0, 10, "no later recovery point has this partition")
		expect(t, b, Options{Until: segmenttest.Time(5)}, 0, 5, "")

		time.Sleep(30 * time.Second)
		writePoint(t, b, 20)
		expectPending(t, b, o, 1)
		expect(t, b, o, 0, 10, "Kafka had committed up to 20")
		expect(t, b, Options{}, 0, 10, "") // within the announced loss

		time.Sleep(10 * time.Minute)
		writePoint(t, b, 20)
		expectPending(t, b, o, 0) // the backup is overdue
		expect(t, b, o, 0, 10, "Kafka had committed up to 20")
		expect(t, b, Options{}, 0, 10, "Kafka had committed up to 20")

		l.Tail(10, 20)
		r.Backup()
		expect(t, b, o, 0, 20, "")
		expect(t, b, Options{}, 0, 20, "")
	})
}

func TestUntilFailsInAnOpenTransaction(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	plain := encode(0, 0, 0, -1, []writtenRecord{{timestamp: 1000}})
	open := encode(1, 1, 1<<4, 9, []writtenRecord{{offset: 1, timestamp: 2000}})
	upload(r.Log("t-0"), 0, append(plain, open...))
	r.PutManifests()

	expect(t, b, Options{Until: time.UnixMilli(2000)}, 0, 1, "")
	expect(t, b, Options{Until: time.UnixMilli(2001)}, 0, 1, "began before --until")
}

// The points that arrive while a reader is at work have later records than its logs.
func TestSlowReaderIsComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := catalogtest.New(t)
		r := b.Replica("a", 1, 0)
		r.Log("t-0").Upload(0, 10)
		r.PutManifests()
		r.Backup()
		o := options(b, Options{})
		s, _, err := Select(t.Context(), must(catalog.Open(t.Context(), o.Options)), o)
		if err != nil {
			t.Fatal(err)
		}

		for _, end := range []int64{20, 30} {
			time.Sleep(10 * time.Minute)
			writePoint(t, b, end)
		}
		if report := must(s.Write(t.Context(), io.Discard)); !report.Complete() {
			t.Errorf("got %+v", report)
		}
	})
}
