//go:build system

package restore

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// expectIncomplete checks that a dry run is incomplete for a reason, or succeeds if that is "".
func expectIncomplete(t *testing.T, o Options, reason string) {
	t.Helper()
	o.DryRun = true
	_, err := Run(t.Context(), o)
	if errors.Is(err, ErrIncomplete) != (reason != "") || (err != nil) != (reason != "") || !strings.Contains(fmt.Sprint(err), reason) {
		t.Errorf("the restore returns %v, want %q", err, reason)
	}
}

func TestCommittedRecordsWithoutABackup(t *testing.T) {
	const lacks = "t-0: offsets 20 to 24 at least were not uploaded"
	for name, c := range map[string]struct {
		marks  []string
		change func(*groupsWorld)
		reason string
	}{
		"all are uploaded":                {marks: []string{"t 0 20"}},
		"in the active segment":           {marks: []string{"t 0 25"}, reason: lacks},
		"a topic without uploads":         {marks: []string{"t 0 20", "u 0 3"}, reason: "u-0: no segment was uploaded"},
		"an internal topic":               {marks: []string{"t 0 20", "__consumer_offsets 0 3"}},
		"a user's topic with underscores": {marks: []string{"t 0 20", "__u 0 3"}, reason: "__u-0: no segment was uploaded"},
		"the backup announces it":         {marks: []string{"t 0 25"}, change: func(w *groupsWorld) { w.lost.Backup() }},
		"a rehearsal":                     {marks: []string{"t 0 25"}, change: func(w *groupsWorld) { w.options.As = "clone" }},
		"a replica is running":            {marks: []string{"t 0 25"}, change: func(w *groupsWorld) { w.addReplica(0) }},
		"a replica is lost too":           {marks: []string{"t 0 25"}, change: func(w *groupsWorld) { w.addReplica(time.Hour) }, reason: lacks},
	} {
		t.Run(name, func(t *testing.T) {
			w := &groupsWorld{}
			w.Bucket, w.lost, w.options, w.dir = group(t)
			w.lost.Log("t-0").Upload(0, 10, 20)
			w.lost.Files[watermarkFile] = checkpointOf(c.marks...)
			w.lost.PutManifests()
			if c.change != nil {
				c.change(w)
			}
			expectIncomplete(t, w.options, c.reason)
		})
	}
}

// addReplica adds another volume with t-0, whose last heartbeat has an age.
func (w *groupsWorld) addReplica(age time.Duration) {
	other := w.Replica("b", 2, age)
	other.Log("t-0").Upload(0, 10)
	other.PutManifests()
}

func TestTransactionsWithoutASurvivor(t *testing.T) {
	const partial = "transactions in partitions such as t-0 may be partial"
	for name, c := range map[string]struct {
		plain, open, running bool
		untilPoint, pointAge time.Duration
		pointEnd             int64
		reason               string
	}{
		"the log ends at the last point":                           {pointEnd: 11},
		"the log ends at the last point, but inside a transaction": {pointEnd: 11, open: true, reason: partial},
		"no transactions":                 {plain: true},
		"no replica is running":           {untilPoint: time.Hour, reason: partial},
		"a replica is running":            {untilPoint: time.Hour, running: true},
		"it may be lost at the same time": {untilPoint: time.Minute, running: true, reason: partial},
		"only its mount is left":          {untilPoint: time.Hour, running: true, pointAge: 10 * time.Minute, reason: partial},
		"the partition has no leader":     {untilPoint: time.Hour, running: true, pointEnd: clusterstate.UnknownEnd, reason: partial},
	} {
		inBubble := func(t *testing.T) {
			time.Sleep(time.Until(segmenttest.Time(1000)))
			w := &groupsWorld{}
			w.Bucket, w.lost, w.options, w.dir = group(t)
			w.options.Explicit, w.options.TakeOver = true, true
			l := w.lost.Log("t-0").Upload(0, 10).Tail(10, 11)
			if !c.plain {
				l.Pieces = [][]byte{transactional(10, 7, !c.open)}
			}
			w.lost.PutManifests()
			w.lost.Backup()

			time.Sleep(c.untilPoint)
			p := w.addPoint(0, c.pointEnd)
			p.State.Groups = nil
			p.Ended = time.Now()
			p.State.Captured = p.Ended
			check(t, clusterstate.WritePoint(t.Context(), bucket.Plain(w), catalogtest.Prefix, "a", p))

			time.Sleep(c.pointAge)
			if c.running {
				w.addReplica(0)
			}
			expectIncomplete(t, w.options, c.reason)
		}
		t.Run(name, func(t *testing.T) { synctest.Test(t, inBubble) })
	}
}
