package attach

import (
	"context"
	"fmt"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// purgedTopic describes a topic of which the store has the offsets 0 to 29, in three segments.
type purgedTopic struct {
	name   string
	start  uint64     // its last log start offset, and the saved offset of the groups
	lost   bool       // the second segment is not in the store
	points [][2]int64 // the offset of the groups and the log's end, the oldest point first; -1 is no offset
}

func (p purgedTopic) store(t *testing.T) Options {
	s := newLostCluster(t)
	for _, r := range s.brokers {
		r.Topic = otherID
		l := r.Log(p.name+"-0").Upload(0, 10, 20, 30)
		l.Snapshot = catalogtest.EmptySnapshot()
		l.Start = p.start
		r.Files[bucket.WatermarkFile] = fmt.Appendf(nil, "0\n1\n%s 0 30\n", p.name)
		if p.lost {
			must(0, s.Delete(context.Background(), l.Key(l.Markers[1], bucket.LogSuffix)))
		}
	}
	groupsAt := func(offset int64) []clusterstate.Group {
		offsets := []clusterstate.Offset{{TopicID: otherID, Offset: offset}}
		if offset < 0 {
			offsets = nil
		}
		return []clusterstate.Group{{Name: "a-reader", Offsets: offsets}, {Name: "app", Offsets: offsets}}
	}
	s.state.Topics = []clusterstate.Topic{{Name: p.name, ID: otherID, Partitions: 1, Replicas: 2, Effective: s.state.Topics[0].Effective}}
	s.state.Groups = groupsAt(int64(p.start))
	for i, offsets := range p.points {
		point := s.point(len(p.points)-i, 0, 0)
		point.State.Groups = groupsAt(offsets[0])
		if offsets[0] < 0 {
			s.state.Groups = groupsAt(-1)
		}
		point.Logs = map[string][]clusterstate.Log{otherID: {{End: offsets[1]}}}
		s.putPoints(point)
	}
	o := s.options(t)
	o.Topics = []string{p.name}
	return o
}

// The cluster has died when it had purged more than the backup had.
func TestPurgedBeyondTheBackup(t *testing.T) {
	o := purgedTopic{"t", 40, false, [][2]int64{{4, 25}, {28, 35}}}.store(t)
	o.AtText = "latest"
	checkLines(t, describe(Generate(t.Context(), Target{Kafka: newCluster(t, 1, 1)}, o)), []string{"t-0 0-25", "app t-0 at 4\n", "!left out"})

	o.AtText = ""
	o.IncludeRemoved = true
	checkLines(t, describe(Generate(t.Context(), Target{Kafka: newCluster(t, 1, 1)}, o)), []string{"left out t: t-0: offsets 30 to 39 are missing"})
	checkLines(t, describe(Generate(t.Context(), Target{Kafka: newCluster(t, 1, 1)}, accepting(o))), []string{"t-0 0-30"})
}

func TestRepartitionTopic(t *testing.T) {
	const name = "app-x-repartition"
	for about, test := range map[string]struct {
		topic purgedTopic
		want  []string
	}{
		"purged after the point":    {purgedTopic{name, 20, false, [][2]int64{{4, 25}}}, []string{"-0 4-30", "app " + name + "-0 at 4\n", "had purged", "skips []"}},
		"first commit is not saved": {purgedTopic{name, 20, false, [][2]int64{{-1, 25}}}, []string{"-0 0-30", "app " + name + "-0 at 0\n", "skips []"}},
		"not purged":                {purgedTopic{name, 10, false, [][2]int64{{10, 25}}}, []string{"-0 10-30", "!had purged", "skips []"}},
		"another application":       {purgedTopic{"other-x-repartition", 20, false, [][2]int64{{4, 25}}}, []string{"-0 20-30", "{app other-x-repartition 0 4 20}"}},
		"another topic":             {purgedTopic{"app-x", 20, false, [][2]int64{{4, 25}}}, []string{"-0 20-30", "{app app-x 0 4 20}"}},
		"not in the store":          {purgedTopic{name, 20, true, [][2]int64{{4, 25}}}, []string{"-0 20-30", "{app " + name + " 0 4 20}", "!had purged"}},
		// Kafka saves the log start offset and the high watermark at different times.
		"purged beyond the backup": {purgedTopic{name, 40, false, [][2]int64{{4, 25}, {28, 35}}}, []string{"-0 4-30 of 40", "app " + name + "-0 at 4\n", "skips []"}},
		"nothing left to process":  {purgedTopic{name, 40, false, [][2]int64{{30, 30}}}, []string{"-0 30-30 of 40", "a-reader " + name + "-0 at 30\n", "skips []"}},
		"gap before the end":       {purgedTopic{name, 40, true, [][2]int64{{4, 25}}}, []string{"-0 40-40", "{app " + name + " 0 4 40}"}},
		"no point":                 {purgedTopic{name, 40, false, nil}, []string{"-0 40-40", "app " + name + "-0 at 40\n"}},
	} {
		t.Run(about, func(t *testing.T) {
			proposal := must(Generate(t.Context(), Target{Kafka: newCluster(t, 1, 1)}, test.topic.store(t)))
			checkLines(t, describe(proposal, nil)+fmt.Sprint("\nskips ", Skips(proposal.Plan)), test.want)
			must(attachplan.Parse(must(proposal.Plan.Marshal())))
		})
	}
}
