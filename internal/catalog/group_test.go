package catalog

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/marker"
)

// The age of a heartbeat.
const running, dead = time.Minute, time.Hour

const otherTopic = "BBBBBBBBBBBBBBBBBBBBBQ"

type (
	testBucket = catalogtest.Bucket
	epoch      = [2]uint64
)

// summary describes a log: its start, its segments, and the kinds and offsets of its findings.
func summarize(l *Reader) string {
	words := []string{fmt.Sprintf("start %d:", l.Start)}
	for _, s := range l.Segments {
		word := fmt.Sprintf("%d-%d", s.Start, s.End)
		if s.epoch > 0 {
			word += fmt.Sprint("@", s.epoch)
		}
		if owner := s.Copies[0].Owner; owner != nil {
			word += "<" + owner.Name
		}
		words = append(words, word)
	}
	for _, f := range l.Findings() {
		word := fmt.Sprintf("[%s %d-%d", f.Kind, f.From, f.To)
		words = append(words, strings.TrimSuffix(word, fmt.Sprint(Unbounded))+"]")
	}
	return strings.Join(words, " ")
}

func lose(t *testing.T, b *testBucket, l *catalogtest.Log, records ...int) {
	t.Helper()
	for _, i := range records {
		if err := b.Delete(t.Context(), l.Key(l.Markers[i], bucket.LogSuffix)); err != nil {
			t.Fatal(err)
		}
	}
}

// uploadUnverified uploads a segment with a corrupt batch.
func uploadUnverified(l *catalogtest.Log, start, next uint64) {
	content := l.Batches(start, next)
	content[len(content)-1]++
	l.Store(start, next-1, content, nil)
	l.Markers[len(l.Markers)-1].Flags |= marker.FlagBlockChecksums
}

// Each case builds a group around the lost volume "v", and says what the log of its t-0 is.
func TestGroup(t *testing.T) {
	type group struct {
		*testing.T
		b    *testBucket
		v, w *catalogtest.Replica // w is running
	}
	for name, tc := range map[string]struct {
		build func(g group)
		want  string
	}{
		"replicas take turns": {func(g group) {
			g.v.Log("t-0").Upload(0, 10).Upload(20, 30)
			g.w.Log("t-0").Upload(10, 20).Upload(30, 40)
		}, "start 0: 0-9 10-19 20-29 30-39"},
		"a segment waits for a running replica": {func(g group) {
			g.v.Log("t-0").Upload(0, 10).Upload(20, 30)
			g.w.Log("t-0")
		}, "start 0: 0-9 [pending 10-]"},
		"a segment waits for no running replica": {func(g group) {
			g.v.Log("t-0").Upload(0, 10).Upload(20, 30)
		}, "start 0: 0-9 20-29 [gap 10-19]"},
		"the oldest objects were uploaded again": {func(g group) {
			lose(g.T, g.b, g.v.Log("t-0").Upload(0, 10, 20, 30), 0, 1)
			g.w.Log("t-0").Upload(0, 10, 20, 30)
		}, "start 0: 0-9 10-19 20-29 [bad_object 0-9] [bad_object 10-19]"},
		"objects are lost at both ends": {func(g group) {
			lose(g.T, g.b, g.v.Log("t-0").Upload(0, 10, 20, 30), 0, 2)
			g.w.Log("t-0")
		}, "start 0: 10-19 [gap 0-9] [gap 20-29]"},
		"an object is marked as damaged": {func(g group) {
			l := g.v.Log("t-0").Upload(0, 10, 20, 30)
			g.b.Object(l.Key(l.Markers[1], ".bad"), nil, nil)
		}, "start 0: 0-9 20-29 [gap 10-19]"},
		"a replica has uploaded damaged bytes": {func(g group) {
			g.v.Private = true
			uploadUnverified(g.v.Log("t-0"), 0, 20)
			g.w.Log("t-0").Upload(0, 10, 20)
		}, "start 0: 0-9 10-19 [bad_object 0-19]"},
		"a released upload is no damage": {func(g group) {
			g.v.Log("t-0").Upload(0, 20)
			l := g.w.Log("t-0").Upload(0, 10)
			stem := l.Key(l.Markers[0], ".")
			if err := g.b.Delete(g.Context(), stem+l.Markers[0].RefID.String()+".ref"); err != nil {
				g.Fatal(err)
			}
			g.b.Object(stem+"0000000000000001.doomed", []byte("{}"), nil)
		}, "start 0: 0-19"},
		"only a released upload shows an election": {func(g group) {
			g.v.Log("t-0").Upload(0, 10, 20)
			l := g.w.Log("t-0", epoch{0, 0}, epoch{1, 10}).Upload(10, 15)
			delete(g.w.Logs, "t-0")
			stem := l.Key(l.Markers[0], ".")
			if err := g.b.Delete(g.Context(), stem+l.Markers[0].RefID.String()+".ref"); err != nil {
				g.Fatal(err)
			}
			g.b.Object(stem+"0000000000000001.doomed", []byte(`{"volume":"p/w"}`), nil)
		}, "start 0: 0-9 [unknown_start 0-9]"},
		"retention has moved on another replica": {func(g group) {
			g.v.Log("t-0").Upload(0, 10, 20, 30)
			g.w.Log("t-0").Upload(0, 10, 20, 30).Start = 20
		}, "start 20: 20-29"},
		"DeleteRecords inside a segment": {func(g group) {
			g.v.Log("t-0").Upload(0, 10, 20, 30)
			g.w.Log("t-0")
			g.w.Files[bucket.LogStartFile] = []byte("0\n1\nt 0 15\n")
		}, "start 15: 10-19 20-29"},
		"DeleteRecords beyond the last upload": {func(g group) {
			g.v.Log("t-0").Upload(0, 10, 20)
			g.w.Log("t-0", epoch{0, 50}).Start = 50
		}, "start 50:"},
		"all records of an epoch were deleted before the next one began": {func(g group) {
			g.v.Log("t-0", epoch{1, 0}).Upload(0, 10, 20)
			g.v.Log("t-0", epoch{2, 25}).Start = 20
			g.v.Files[bucket.LogStartFile] = []byte("0\n1\nt 0 25\n")
			x := g.b.Replica("x", 3, running)
			x.Log("t-0", epoch{3, 25}).Upload(25, 30)
		}, "start 25: 25-29@3"},
		"an unclean election truncated the lost volume's records": {func(g group) {
			g.v.Log("t-0", epoch{1, 0}).Upload(0, 10, 20, 30, 40)
			g.w.Log("t-0", epoch{1, 0}, epoch{3, 15}).Upload(0, 10, 20)
		}, "start 0: 0-9@1 10-19@3"},
		"the new leader has uploaded nothing yet": {func(g group) {
			g.v.Log("t-0", epoch{1, 0}).Upload(0, 10, 20, 30)
			g.w.Log("t-0", epoch{1, 0}, epoch{3, 15})
		}, "start 0: 0-9@1"},
		"a diverged replica's log start does not count": {func(g group) {
			g.v.Log("t-0", epoch{1, 0}, epoch{3, 15}).Upload(0, 10, 20, 30)
			g.w.Log("t-0", epoch{1, 20}).Start = 20
		}, "start 0: 0-9@1 10-19@3 20-29@3"},
		"boundaries have parted and meet again": {func(g group) {
			lose(g.T, g.b, g.v.Log("t-0").Upload(0, 10, 20, 30, 40), 1)
			g.w.Log("t-0").Upload(0, 15, 30)
		}, "start 0: 0-14 15-29 30-39 [bad_object 10-19]"},
		"boundaries have parted and do not meet": {func(g group) {
			lose(g.T, g.b, g.v.Log("t-0").Upload(0, 10, 20, 30), 1)
			lose(g.T, g.b, g.w.Log("t-0").Upload(0, 5, 25), 0)
		}, "start 0: 0-9 20-29 [bad_object 0-4] [gap 10-19]"},
		"a clone is no source": {func(g group) {
			g.v.Log("t-0").Upload(0, 10)
			g.w.Owner.CloneOf = g.v.Owner.Volume
			g.w.Claim(running)
			g.w.Log("t-0", epoch{0, 0}, epoch{9, 5}).Upload(0, 10, 20).Start = 10
		}, "start 0: 0-9"},
		"another topic of the same name is no source": {func(g group) {
			g.v.Log("t-0").Upload(0, 10)
			g.w.Topic = otherTopic
			g.w.Log("t-0", epoch{4, 0}).Upload(0, 10, 20)
		}, "start 0: 0-9 [stray 0-]"},
		"two running volumes have one node id": {func(g group) {
			g.v.Log("t-0").Upload(0, 10, 20)
			g.w.Log("t-0").Upload(0, 10, 20)
			twin := g.b.Replica("twin", 2, running)
			twin.Log("t-0", epoch{0, 0}, epoch{1, 10}).Upload(0, 10, 20)
			twin.PutManifests()
		}, "start 0: 0-9 10-19@1 [conflict 10-]"},
		"the same offsets and epoch have other bytes": {func(g group) {
			g.v.Log("t-0").Upload(0, 10, 20)
			g.w.Log("t-0").Upload(0, 10).Store(10, 19, []byte("other bytes"), nil)
		}, "start 0: 0-9 10-19 [conflict 10-]"},
		"a running replica's private objects fill a gap, and Kafka copies the rest": {func(g group) {
			g.v.Private, g.w.Private = true, true
			lose(g.T, g.b, g.v.Log("t-0").Upload(0, 10, 20, 30), 1)
			g.w.Log("t-0").Upload(0, 10, 20, 30, 40)
		}, "start 0: 0-9 10-19<w 20-29 [bad_object 10-19]"},
		"only a running replica's private objects lead to a segment with other boundaries": {func(g group) {
			g.v.Private, g.w.Private = true, true
			lose(g.T, g.b, g.v.Log("t-0").Upload(0, 15, 33, 37), 0)
			g.w.Log("t-0").Upload(0, 15, 33, 37)
			other := g.b.Replica("x", 3, running)
			other.Log("t-0").Upload(0, 19, 35)
			other.PutManifests()
		}, "start 0: 0-18 19-34 [bad_object 0-14] [pending 35-]"},
		"a dead replica's private objects continue the log": {func(g group) {
			g.v.Private, g.w.Private = true, true
			g.v.Log("t-0").Upload(0, 10)
			g.w.Log("t-0").Upload(0, 10, 20)
			g.w.Claim(dead)
		}, "start 0: 0-9 10-19<w"},
		"the broker has set the partition aside": {func(g group) {
			g.v.Log("t-0.0123456789abcdef0123456789abcdef-stray").Upload(0, 10, 20)
		}, "start 0: 0-9 10-19 [stray 0-] [unknown_start 0-]"},
	} {
		t.Run(name, func(t *testing.T) {
			b := catalogtest.New(t)
			g := group{t, b, b.Replica("v", 1, dead), b.Replica("w", 2, running)}
			tc.build(g)
			g.v.PutManifests()
			g.w.PutManifests()
			for _, prefix := range []string{catalogtest.Prefix, "a/copy"} {
				s := b.Store
				if prefix != catalogtest.Prefix {
					s = b.CopyTo(prefix)
				}
				c, err := readVolume(t.Context(), bucket.Plain(s), prefix, "v")
				if err != nil || len(c.Logs) != 1 {
					t.Fatalf("%v, %v", c, err)
				}
				if got := summarize(c.Logs[0]); got != tc.want {
					t.Errorf("under %s:\n got %s\nwant %s\n%v", prefix, got, tc.want, c.Findings)
				}
			}
		})
	}
}

// Uploads that are newer than all manifests count: they extend the log, can bring a higher epoch, and
// can be the only trace of a partition or of a recreated topic.
func TestUploadsAfterTheManifests(t *testing.T) {
	b := catalogtest.New(t)
	v, w := b.Replica("v", 1, running), b.Replica("w", 2, running)
	v.Log("again-0").Upload(0, 10, 20)
	v.Log("t-0").Upload(0, 10, 20, 30)
	l := w.Log("t-0").Upload(0, 10)
	v.PutManifests()
	w.PutManifests()
	l.Epochs = append(l.Epochs, epoch{2, 15})
	l.Upload(10, 20)
	v.Log("new-0").Upload(0, 10)
	w.Log("theirs-0").Upload(0, 10)
	v.Topic = otherTopic
	v.Log("again-0").Upload(0, 5)
	var got []string
	for _, l := range read(t, b).Logs {
		got = append(got, l.Name+" "+summarize(l))
	}
	want := []string{"again-0 start 0: 0-4 [unknown_start 0-]", "new-0 start 0: 0-9 [unknown_start 0-]", "t-0 start 0: 0-9 10-19@2"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A copy of the bucket makes every object new. A partition that the volume had removed stays removed
// there, also if the volume has no other partition whose manifest shows that the bucket is a copy.
func TestRemovedPartitionInCopy(t *testing.T) {
	b := catalogtest.New(t)
	v := b.Replica("v", 1, dead)
	v.Log("t-0").Upload(0, 10)
	b.Replica("v", 1, dead).PutManifests()
	s, now := b.CopyTo("copy"), time.Now()
	for _, key := range s.Keys() {
		s.Touch(key, now)
	}
	if c, err := readVolume(t.Context(), bucket.Plain(s), "copy", "v"); err != nil || len(c.Logs) != 0 {
		t.Errorf("%v, %v", c, err)
	}
}

// Kafka does not start with one partition in two log directories. The newest manifest decides, also
// when the lost volume's own is from before the move.
func TestMovedPartition(t *testing.T) {
	for _, stale := range []bool{false, true} {
		b := catalogtest.New(t)
		v, sibling := b.Replica("v", 1, running), b.Replica("sibling", 1, running)
		v.Log("stays-0").Upload(0, 10)
		v.Log("t-0").Upload(0, 10)
		v.PutManifests()
		delete(v.Logs, "t-0")
		if !stale {
			v.PutManifests()
		}
		sibling.Log("t-0").Upload(0, 10)
		sibling.PutManifests()
		c := read(t, b)
		if c.String() != "stays-0 next 10: 0-9" || len(c.Findings) != 1 || c.Findings[0].Partition != "t-0" {
			t.Errorf("stale manifest %v: %v; %v", stale, c, c.Findings)
		}
	}
}

// A topic id chooses among the topics of one name, and never relabels records.
func TestTopicID(t *testing.T) {
	b := catalogtest.New(t)
	v := b.Replica("v", 1, dead)
	v.Log("t-0.0123456789abcdef0123456789abcdef-stray").Upload(0, 10, 20)
	v.Topic = otherTopic
	v.Log("t-0").Upload(0, 5)
	v.PutManifests()
	c, err := Open(t.Context(), Options{Store: bucket.Plain(b), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix})
	if err != nil {
		t.Fatal(err)
	}
	for id, want := range map[string]string{
		"":                       "start 0: 0-4 [left_out 0-]",
		catalogtest.TopicID:      "start 0: 0-9 10-19 [left_out 0-] [stray 0-] [unknown_start 0-]",
		"CCCCCCCCCCCCCCCCCCCCCQ": "start 0: 0-4 [wrong_topic 0-] [left_out 0-]",
	} {
		l, err := c.OpenLog(t.Context(), query{name: "t-0", volume: c.Volume("v"), topicID: id})
		if err != nil || summarize(l) != want || !l.Own().Keep {
			t.Errorf("topic id %q: %s, %v; want %s", id, summarize(l), err, want)
		}
	}
}

// A volume gives up the references that its log makes unnecessary, but not the last one on records
// that a cut has left out.
func TestReleasable(t *testing.T) {
	b := catalogtest.New(t)
	v, w := b.Replica("v", 1, dead), b.Replica("w", 2, running)
	own := v.Log("t-0").Upload(0, 10, 20, 30, 40, 50)
	other := w.Log("t-0").Upload(30, 40)
	other.Start = 10
	v.PutManifests()
	w.PutManifests()
	lose(t, b, own, 2)
	l := read(t, b).Logs[0]
	l.TruncateAtGap()
	var got []marker.RefID
	for _, r := range l.Own().Releasable() {
		got = append(got, r.Marker.RefID)
	}
	if want := []marker.RefID{own.Markers[0].RefID, own.Markers[1].RefID, own.Markers[3].RefID}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestMergeEpochs(t *testing.T) {
	for want, lists := range map[string][]string{
		"[]":                        {""},
		"[{1 0} {3 15}]":            {"1:0,2:20", "1:0,3:15"},
		"[{0 0} {1 5} {4 30}]":      {"1:12,4:30", "0:0,1:5,2:25"},
		"[{1 0} {2 10} {5 20}]":     {"5:20", "1:0,2:10,3:20"},
		"[{2147483647 9}]":          {"2147483647:9"},
		"[{0 0} {7 3} {8 4}]":       {"8:4", "7:3", "0:0"},
		"[{1 0} {6 10} {9 40}]":     {"6:30,9:40", "1:0,6:10", "1:0,7:12"},
		"[{3 0}]":                   {"3:0", "1:0,2:10"},
		"[{0 0} {2 1000} {3 2000}]": {"0:0,2:1000,3:2000", "3:2500"},
	} {
		var parts []kafka.Epochs
		for _, list := range lists {
			parts = append(parts, kafka.ParseEpochList(list))
		}
		if got := fmt.Sprint(mergeEpochs(parts)); got != want {
			t.Errorf("%v: got %s, want %s", parts, got, want)
		}
	}
}

// A replica with [0:0 1:20] has diverged. Epochs without records do not confirm its epoch 1.
func TestEmptyEpochsAfterUncleanElection(t *testing.T) {
	for trimmed, want := range map[string]string{
		"0:0,3:40 2:40,3:40": "[{0 0} {3 40}], linked: true",
		"0:0,2:40 2:40,3:40": "[{0 0} {1 20} {3 40}], linked: false",
	} {
		var lin lineage
		for list := range strings.FieldsSeq("0:0,1:20 " + trimmed) {
			lin.lists = append(lin.lists, kafka.ParseEpochList(list))
		}
		lin.Epochs = mergeEpochs(lin.lists)

		if got := fmt.Sprintf("%v, linked: %t", lin.Epochs, lin.isLinked(lin.Last())); got != want {
			t.Errorf("%s: got %s, want %s", trimmed, got, want)
		}
	}
}

// Whatever parses is ascending, survives a round trip, and merges to a lineage that ends in it.
func FuzzParseEpochs(f *testing.F) {
	for _, seed := range []string{"", "0\n0\n", "0\n2\n0 0\n3 17\n", "0\n2\n3 0\n1 5\n", "0\n1\n-1 0\n"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		epochs, err := kafka.ParseEpochs(b)
		if err != nil {
			return
		}
		if again, err := kafka.ParseEpochs(kafka.FormatEpochs(epochs)); err != nil || !slices.Equal(again, epochs) {
			t.Errorf("%v became %v, %v", epochs, again, err)
		}
		if got := mergeEpochs([]kafka.Epochs{epochs}).Last(); got != epochs.Last() {
			t.Errorf("%v ends in %v", epochs, got)
		}
	})
}
