package gc_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
	"github.com/tierfs/tierfs/internal/recovery/gc"
)

// The mounts have died in the middle of some deletions. What those have left counts as no segment.
func TestCountsAgree(t *testing.T) {
	withLostCluster(t, 3, func(w *lostCluster) {
		l := w.replicas[1].Log("gone-0").Upload(0, 10, 20)
		for _, rec := range l.Markers {
			stem := bucket.Stem(l.Key(rec, ""))
			w.do(w.Delete(w.t.Context(), stem.Log(), stem.Ref(rec.RefID)))
			w.put(stem.Notice(1), "{}")
		}
		w.do(w.Delete(w.t.Context(), l.Key(l.Markers[0], bucket.SidecarSuffix)))
		var announced []int
		w.opt.Waiting = func(n int, _ time.Time) { announced = append(announced, n) }
		p := w.prepare(w.target)
		deleted, err := p.Run(w.t.Context())
		w.do(err)
		w.same("the preview, the run and the result", []any{p.SharedSegments, announced, deleted}, "[6 [6] 6]")
		w.same("keys", w.Keys(), none)
	})
}

func TestRemovedOffsetsAreOnlyHistory(t *testing.T) {
	withLostCluster(t, 0, func(w *lostCluster) {
		r := w.bucket.Replica("v", 1, 0)
		r.Log("t-0").Upload(0, 10, 20, 30).Remove(20, 0)
		r.PutManifests()
		r.Backup()
		time.Sleep(20 * time.Minute)
		var lost []string
		for _, r := range w.plan("v").Lost {
			lost = append(lost, fmt.Sprint(r, r.Removed))
		}
		w.same("lost", lost, "[t-0: offsets 0 to 19 true t-0: offsets 20 to 29 false]")
	})
}

// References show the attach of t-0, and a confirmation that of t-1. Kafka has never created t-2.
func TestAttachedPartitions(t *testing.T) {
	withLostCluster(t, 3, func(w *lostCluster) {
		r := w.other("new", "D")
		r.Topic = "BBBBBBBBBBBBBBBBBBBBBQ"
		source := w.replicas[0].Logs["t-0"]
		for _, rec := range r.Log("n-0").Attach(source, 7).Markers {
			w.put(bucket.Stem(source.Key(rec, "")).Ref(rec.RefID), `{"attached_by":"p/new","shift":7}`)
		}
		r.Log("n-1")
		r.PutManifests()
		topic := attachplan.Topic{Name: "n", SourceName: "t", SourceID: catalogtest.TopicID}
		for i := range int32(3) {
			topic.Partitions = append(topic.Partitions, attachplan.Partition{Number: i, Replicas: []int32{0}, End: 20})
		}
		plan := &attachplan.Plan{
			Version: attachplan.Version, ID: attachplan.NewID(), Created: time.Now(), Shift: 7, Topics: []attachplan.Topic{topic},
			Source: attachplan.Source{Store: "sim:", Cluster: catalogtest.Cluster}, Target: attachplan.Target{Cluster: "D"},
		}
		w.do(plan.Validate())
		confirmation := &attachplan.Confirmation{Plan: plan, Partitions: []attachplan.Confirmed{{Name: "n-1"}, {Name: "n-2"}}}
		w.do(attachplan.Write(w.t.Context(), bucket.Plain(w), "p", "new", confirmation))
		referenced := gc.Partition{Name: "t-0", TopicID: catalogtest.TopicID}
		want := map[gc.Partition]uint64{referenced: 20, {Name: "t-1", TopicID: catalogtest.TopicID}: 20}
		w.same("attached", w.prepare(w.target).Attached, want)

		// The manifests say how much of the tail was attached, also after a confirmation has expired.
		r.Logs["n-0"].SourceEnd = 23
		r.PutManifests()
		want[referenced] = 23
		w.same("with a part of the tail", w.prepare(w.target).Attached, want)

		source.Upload(20, 30)
		w.replicas[0].PutManifests()
		time.Sleep(time.Hour)
		w.same("with a segment after the attach", w.prepare(w.target).Attached, want)
	})
}

// A replica that has moved away keeps its history, but not its other uploads.
func TestHistoryOfAFormerReplica(t *testing.T) {
	withLostCluster(t, 0, func(w *lostCluster) {
		v, former := w.bucket.Replica("v", 1, 0), w.bucket.Replica("former", 2, 0)
		v.Private = true
		former.Private = true
		v.Log("t-0").Upload(0, 10, 20, 30).Remove(20, 0)
		former.Log("t-0").Upload(0, 10, 20, 30).Remove(10, 0)
		former.PutManifests()
		time.Sleep(time.Minute)
		delete(former.Logs, "t-0")
		former.PutManifests()
		v.PutManifests()
		v.Backup()
		time.Sleep(20 * time.Minute)
		w.same("lost", w.plan("v").Lost, "[t-0: offsets 10 to 19 t-0: offsets 20 to 29]")
	})
}

// A volume can have several references to one segment, whose size comes first.
func TestSummary(t *testing.T) {
	p := gc.Plan{Objects: 5, Bytes: 1 << 20, References: 22, SharedSegments: 11, SharedBytes: 19 << 20}
	const want = ": 20 MiB in 5 objects and 11 shared segments that no other volume references, and 22 references to"
	if got := p.Summary(); !strings.Contains(got, want) {
		t.Errorf("got %s", got)
	}
}

// The offsets that another replica's log cleaner has removed are no loss.
func TestCompactedOffsetsAreNoLoss(t *testing.T) {
	withLostCluster(t, 0, func(w *lostCluster) {
		old, other := w.bucket.Replica("old", 1, 0), w.bucket.Replica("other", 2, 0)
		old.Log("t-0").Upload(0, 10, 20, 35).Compacted = true
		cleaned := other.Log("t-0").Upload(0, 5).Upload(20, 30)
		cleaned.Compacted, cleaned.Contiguous = true, true
		old.PutManifests()
		time.Sleep(time.Hour)
		other.Claim(0)
		other.PutManifests()
		w.same("lost", w.plan("old").Lost, "[t-0: offsets 30 to 34]")
	})
}
