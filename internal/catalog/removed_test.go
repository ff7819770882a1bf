package catalog

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// past returns the log of t-0 as an attach finds it.
func (g backedUp) past(q query) *Reader {
	g.Helper()
	c, err := Open(g.Context(), Options{Store: bucket.Plain(g.b), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix})
	g.must(err)
	q.name = "t-0"
	q.topicID = catalogtest.TopicID
	q.tails = true
	l, err := c.OpenLog(g.Context(), q)
	g.must(err)
	return l
}

// A query that does not want the history sends no request for its uploads.
func TestKeptUploadsAreSkipped(t *testing.T) {
	for _, private := range []bool{false, true} {
		g := newBackedUp(t)
		g.v.Private = private
		g.v.Log("t-0").Upload(0, 10, 20, 30).Remove(20, 0)
		if !private { // the references of a clone do not change that
			g.b.Replica("clone", 9, dead).Log("t-0").Upload(0, 10, 20)
		}
		g.publish()
		var requests atomic.Int64
		g.b.SetHook(func(_ context.Context, op, key string) error {
			if op != "list" && strings.Contains(key, "/t-0/") {
				requests.Add(1)
			}
			return nil
		})
		for _, l := range []*Reader{g.past(query{}), g.log()} {
			if got, want := strings.TrimSuffix(summarize(l), "<v"), "start 20: 20-29"; got != want {
				t.Errorf("got %s, want %s", got, want)
			}
			released := l.Own().Releasable()
			if slices.ContainsFunc(released, func(r Reference) bool { return r.Marker.Start < 20 }) {
				t.Errorf("a restore would release the references of the history: %v", released)
			}
		}
		if requests.Load() > 0 {
			t.Errorf("private: %t: %d requests for uploads", private, requests.Load())
		}
	}
}

// Kafka drops the leader epochs below the log start offset. Each case returns the true log, in which
// epoch 1 begins at offset 4. The volume w has the truncated records of epoch 0.
func TestEpochsBelowTheStart(t *testing.T) {
	type log = *catalogtest.Log
	for name, tc := range map[string]struct {
		build func(l log)
		want  string
	}{
		"inside a segment": {func(l log) { l.Upload(0, 10, 20).Remove(20, 0) }, "start 0: 0-9@1 10-19@1"},
		"inside a piece":   {func(l log) { l.Tail(0, 10, 20).Remove(20, 0) }, "start 0: +0-19"},
		"between pieces":   {func(l log) { l.Tail(0, 4, 20).Remove(20, 0) }, "start 0: +0-19"},
		"in records that were never stored": {
			func(l log) { l.Remove(8, 0).Upload(8, 20).Remove(20, 0) }, "start 0: 0-7 8-19@1 [gap 0-7]",
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := newBackedUp(t)
			g.w.Log("t-0").Upload(0, 8, 16)
			l := g.v.Log("t-0", epoch{0, 0}, epoch{1, 4})
			tc.build(l)
			g.publish()
			truth := g.b.Replica("x", 3, dead).Log("t-0", epoch{0, 0}, epoch{1, 4})
			got := g.past(query{includeRemoved: true})
			if tailSummary(got) != tc.want {
				t.Errorf("got %s, want %s\n%v", tailSummary(got), tc.want, got.Findings())
			}
			g.wantTail(got, truth)
		})
	}
}

// Epoch 1 began at offset 4, and the volume w has the truncated records of epoch 0. Only the batches of
// an upload that v is deleting show that, because DeleteRecords has preceded the upload.
func TestElectionInReleasedUpload(t *testing.T) {
	g := newBackedUp(t)
	g.w.Log("t-0").Upload(0, 4, 8)
	l := g.v.Log("t-0", epoch{0, 0}, epoch{1, 4})
	content := l.Batches(4, 10)
	l.Epochs = []epoch{{1, 8}}
	released := l.Store(4, 9, content, nil)
	stem := l.Key(released, ".")
	g.must(g.b.Delete(g.Context(), stem+released.RefID.String()+".ref"))
	g.b.Object(stem+"0000000000000001.doomed", []byte(`{"volume":"p/v"}`), nil)
	l.Markers = nil
	l.Remove(10, 0).Upload(10, 20)
	g.publish()

	got := summarize(g.past(query{start: new(uint64(0)), keepStart: true}))
	if want := "start 0: 0-3 10-19@1 [unknown_start 0-3] [gap 4-9]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// An attached segment has the leader epochs of its source in its metadata. They are not the log's.
func TestAttachedSegmentInTheHistory(t *testing.T) {
	g := newBackedUp(t)
	g.w.Topic = otherTopic
	source := g.w.Log("s-0", epoch{7, 0}).Upload(0, 10)
	g.v.Log("t-0").Attach(source, 5).Upload(10, 20, 30).Remove(20, 0)
	g.publish()
	l := g.past(query{includeRemoved: true})
	if got, want := summarize(l), "start 0: 0-9 10-19 20-29"; got != want ||
		l.Segments[0].Copies[0].Registration.Shift != 5 {
		t.Errorf("got %s, want %s with a shift\n%v", got, want, l.Findings())
	}
	if got, want := summarize(g.past(query{})), "start 20: 20-29"; got != want {
		t.Errorf("without the history: got %s, want %s", got, want)
	}
}

// gc names the removed records that only its volume has, as long as their period lasts.
func TestExclusiveHistory(t *testing.T) {
	for name, tc := range map[string]struct {
		age     time.Duration
		ofOther uint64 // the first offset that the other volume has
		want    string
	}{
		"only the volume has it":    {0, 20, "[t-0: offsets 0 to 9 t-0: offsets 10 to 19]"},
		"another volume has a part": {0, 10, "[t-0: offsets 0 to 9]"},
		"another volume has it":     {0, 0, "[]"},
		"its period is over":        {2 * catalogtest.History, 20, "[]"},
	} {
		t.Run(name, func(t *testing.T) {
			g := newBackedUp(t)
			g.v.Private = true
			g.w.Private = true
			own := g.v.Log("t-0").Upload(0, 10, 20, 30).Remove(20, tc.age)
			other := g.w.Log("t-0")
			for base := tc.ofOther; base < 30; base += 10 {
				other.Upload(base, base+10)
			}
			other.Remove(20, tc.age)
			g.publish()
			keys := slices.DeleteFunc(g.b.Keys(), func(key string) bool {
				return !strings.HasPrefix(key, bucket.HistoryPrefix(catalogtest.Prefix, "v"))
			})
			for _, rec := range own.Markers {
				keys = append(keys, own.Key(rec, ""))
			}
			c, err := Open(t.Context(), Options{Store: bucket.Plain(g.b), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix})
			g.must(err)
			deletion := Deletion{Volumes: []*Volume{c.Volume("v")}, Objects: keys, Partitions: map[string]bool{"t-0": true}}
			var lost []Range
			g.must(c.PreviewDeletion(t.Context(), deletion, func(_ *Log, ranges []Range) { lost = append(lost, ranges...) }))
			if fmt.Sprint(lost) != tc.want {
				t.Errorf("got %v, want %s", lost, tc.want)
			}
		})
	}
}

// A restore does not release the deleted segments that retention had yet to remove.
func TestBelowStart(t *testing.T) {
	g := newBackedUp(t)
	g.v.Log("t-0").Upload(0, 10, 20, 30)
	g.w.Log("t-0").Start = 25
	g.publish()
	l := g.log()
	if l.Own().BelowStart == nil || len(l.Own().BelowStart.Records) != 2 || len(l.Own().Releasable()) != 1 {
		t.Errorf("below the start: %+v; releasable: %v", l.Own().BelowStart, l.Own().Releasable())
	}
}

// A new replica begins at the log start offset, and its segments reach further. Only the volume's own
// upload has the deleted records.
func TestUploadThatCrossesTheStart(t *testing.T) {
	for _, private := range []bool{false, true} {
		g := newBackedUp(t)
		g.v.Private = private
		g.v.Log("t-0").Upload(0, 10)
		g.w.Log("t-0").Upload(5, 15).Start = 5
		g.publish()

		l := g.log()
		if l.Own().BelowStart == nil || len(l.Own().BelowStart.Records) != 1 || len(l.Own().Releasable()) > 0 {
			t.Errorf("%s; below the start: %+v; releasable: %v", summarize(l), l.Own().BelowStart, l.Own().Releasable())
		}
	}
}

// A restore that ends the log at the conflict drops offsets 5 to 14, so the upload must not expire.
func TestUploadThatCrossesTheStartBeforeAConflict(t *testing.T) {
	g := newBackedUp(t)
	own := g.v.Log("t-0").Upload(0, 10, 20)
	g.w.Log("t-0").Upload(5, 15, 25).Start = 5
	other := g.b.Replica("other", 9, dead)
	other.Log("t-0").Upload(0, 10).Store(10, 19, slices.Concat(own.Batches(10, 11), own.Batches(19, 20)), nil)
	other.PutManifests()
	g.publish()

	l := g.log()
	if !hasConflict(Losses(l.Findings())) || l.Segments[0].Start != 5 {
		t.Fatalf("the log is %s", summarize(l))
	}
	if l.Own().BelowStart != nil {
		t.Errorf("the history takes %d uploads", len(l.Own().BelowStart.Records))
	}
}

// Kafka has removed a segment before any manifest had its upload.
func TestUnnamedUploadBelowStart(t *testing.T) {
	g := newBackedUp(t)
	g.v.Private = true
	g.v.Log("t-0").Upload(0, 10, 20).Remove(10, 0).Start = 20
	g.publish()
	m := g.log().Own().BelowStart
	if m == nil || len(m.Records) != 1 || m.Records[0].Start != 10 ||
		m.Registry[m.Records[0].Incarnation.String()].Prefix == "" {
		t.Fatalf("below the start: %+v", m)
	}
	if epochs := epochsIn(m.Files); epochs.At(19) != 0 {
		t.Errorf("the epochs are %v", epochs)
	}
}

// The producer snapshot of a segment after a gap says nothing about the end of the query.
func TestSnapshotBeyondTheLimit(t *testing.T) {
	g := newBackedUp(t)
	l := g.v.Log("t-0")
	open := l.Batches(0, 1)
	open[22] |= 0x10                     // transactional
	copy(open[43:], make([]byte, 8+2+4)) // producer 0
	segmenttest.KafkaSeal(open)
	l.Store(0, 0, open, nil)
	l.Store(5, 9, l.Batches(5, 10), map[string][]byte{bucket.SnapshotSuffix: catalogtest.EmptySnapshot()})
	g.publish()
	log := g.past(query{includeRemoved: true, end: 1})
	got, err := log.Transactions.OpenBefore(t.Context(), 1)
	if len(log.Segments) != 2 || err != nil || len(got) != 1 {
		t.Errorf("%s has the open transactions %v at offset 1: %v", summarize(log), got, err)
	}
}

// The volume v dies before it has stored its history, and before it has uploaded the offsets 20 to 29.
func TestDisconnectedRecordsAreReported(t *testing.T) {
	g := newBackedUp(t)
	g.v.Log("t-0").Upload(0, 10, 20)
	g.w.Log("t-0").Remove(30, 0).Upload(30, 40)
	g.publish()
	l := g.past(query{includeRemoved: true})
	if f := l.Findings(); l.Start != 30 || len(f) != 1 || f[0].Kind != UnknownStart || f[0].From != 0 {
		t.Errorf("got %s", summarize(l))
	}
	l = g.past(query{start: new(uint64(0)), keepStart: true, includeRemoved: true, end: 20})
	if l.Start != 0 || l.End() < 20 || len(l.Findings()) > 0 {
		t.Errorf("an earlier recovery point gets %s", summarize(l))
	}
}
