//go:build system

package restore

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// Each case begins with a snapshot of t-0, whose offsets 0 to 9 are evicted and 10 to 25 are in the
// active segment. Then the store moves on, and `restore --older` runs.
func TestOlderStateAgainstTheStore(t *testing.T) {
	type since struct {
		b *catalogtest.Bucket
		v *catalogtest.Replica
		l *catalogtest.Log
		o *Options
	}
	kept := []uint64{0, 10}
	for name, tc := range map[string]struct {
		then    func(s since)
		starts  []uint64
		finding catalog.Kind
		stops   bool
	}{
		"the store has more": {then: func(s since) { s.l.Upload(10, 30) }, starts: []uint64{0, 10, 30}},
		"the log start is in the active segment": {then: func(s since) {
			s.v.Files[bucket.LogStartFile] = checkpointOf("t 0 15")
		}, starts: kept},
		"an upload ends in the active segment": {then: func(s since) { s.l.Upload(10, 20) }, starts: kept},
		"an election truncated the active segment": {then: func(s since) {
			s.l.Epochs = append(s.l.Epochs, [2]uint64{3, 15})
			s.l.Upload(10, 20)
		}, starts: []uint64{0, 10, 20}},
		"an election truncated it, and nothing is uploaded yet": {then: func(s since) {
			s.l.Epochs = append(s.l.Epochs, [2]uint64{3, 15})
		}, starts: kept, finding: catalog.LeftOut},
		"a newer object is lost": {then: func(s since) {
			remove(t, s.b.Store, s.l.Key(s.l.Upload(10, 30).Markers[1], bucket.LogSuffix))
		}, starts: kept, finding: catalog.Gap, stops: true},
		"only the directory has the gap's records": {then: func(s since) {
			remove(t, s.b.Store, s.l.Key(s.l.Upload(10, 20, 30).Markers[1], bucket.LogSuffix))
			s.o.Gaps = KeepGaps
		}, starts: kept, finding: catalog.LeftOut},
		"the topic id is wrong": {then: func(s since) {
			s.o.TopicIDs = map[string]string{"t": "BBBBBBBBBBBBBBBBBBBBBQ"}
		}, starts: kept, finding: catalog.WrongTopic, stops: true},
		"the partition has moved to another log directory": {then: func(s since) {
			s.v.PutManifests()
			sibling := s.b.Replica("sibling", 1, time.Minute)
			sibling.Log("t-0").Upload(0, 10)
			sibling.PutManifests()
		}, starts: kept, finding: catalog.Duplicate, stops: true},
	} {
		t.Run(name, func(t *testing.T) {
			b, v, o, dir := group(t)
			l := v.Log("t-0").Upload(0, 10)
			v.PutManifests()
			mustRun(t, o)
			active, _, _ := segmenttest.Kafka(10, 16, 1, 10)
			if err := os.WriteFile(filepath.Join(dir, "t-0", backing.SegmentName(10)), active, 0o644); err != nil {
				t.Fatal(err)
			}
			o.Older = true
			tc.then(since{b, v, l, &o})
			if tc.finding != catalog.Duplicate {
				v.PutManifests()
			}
			result, err := Run(t.Context(), o)
			if errors.Is(err, ErrIncomplete) != tc.stops || (err != nil && !tc.stops) || (tc.finding != "" && len(findings(result, tc.finding)) != 1) {
				t.Fatalf("%+v, %v", result, err)
			}
			if got := starts(t, mounted(t, o.Root, b), "t-0"); !slices.Equal(got, tc.starts) {
				t.Errorf("the segments begin at %v, want %v", got, tc.starts)
			}
			if tc.finding != "" && !unswept(t, dir) {
				t.Error("a sweep could delete what is left out")
			}
		})
	}
}

// Replicas have the same shared objects, so only the directory's identity or its meta.properties
// shows that the operator has named the other replica's volume.
func TestDirectoryOfAnotherVolume(t *testing.T) {
	b, v, o, dir := group(t)
	w := b.Replica("w", 2, time.Hour)
	for _, r := range []*catalogtest.Replica{v, w} {
		r.Log("t-0").Upload(0, 10)
		r.PutManifests()
	}
	mustRun(t, o)
	o.Volume, o.Older = w.Name, true
	if _, err := Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), "is volume v, not w") {
		t.Errorf("an older state: %v", err)
	}
	if err := os.RemoveAll(filepath.Join(dir, backing.StateDir)); err != nil {
		t.Fatal(err)
	}
	o.Older = false
	if _, err := Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), "has node.id=1") {
		t.Errorf("a lost .tierfs: %v", err)
	}
	o.Volume = v.Name
	mustRun(t, o)
}

// An unreadable file is not a missing one, without which the directory's state would be replaced.
func TestOlderStateWithUnreadableFile(t *testing.T) {
	for _, name := range []string{"t-0/" + bucket.TopicFile, "t-0/" + bucket.LeaderEpochFile, bucket.WatermarkFile} {
		t.Run(name, func(t *testing.T) {
			_, v, o, dir := group(t)
			l := v.Log("t-0").Upload(0, 10)
			v.PutManifests()
			mustRun(t, o)
			l.Upload(10, 30)
			v.PutManifests()
			check(t, os.Truncate(filepath.Join(dir, name), backing.MaxCheckpoint+1))

			o.Older = true
			if _, err := Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), name) {
				t.Errorf("the restore returns %v", err)
			}
		})
	}
}
