package clusterstate

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

// randomPoint returns a point in which two groups consume each topic. No partition's offsets resemble
// another's, so they compress worse than those of a real cluster.
func randomPoint(r *rand.Rand, topics, partitions int) *Point {
	at := time.Date(2026, 3, 1, 8, 0, 0, 0, time.UTC)
	p := &Point{State: &State{Cluster: "c", OffsetsTopic: "o", Captured: at}, Ended: at.Add(time.Second), Logs: map[string][]Log{}}
	for i := range topics {
		id := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, r.Uint64()), r.Uint64())
		t := Topic{Name: fmt.Sprintf("team-%d.events.%x", i/100, r.Uint32()), ID: base64.RawURLEncoding.EncodeToString(id), Partitions: int32(partitions), Replicas: 3}
		t.Configs = map[string]string{"retention.ms": fmt.Sprint(3600000 * r.IntN(50))}
		t.Effective = map[string]string{"retention.ms": t.Configs["retention.ms"]}
		for n := range 35 {
			t.Effective[fmt.Sprint("an.inherited.setting.", n)] = "9223372036854775807"
		}
		p.State.Topics = append(p.State.Topics, t)
		p.State.ACLs = append(p.State.ACLs, ACL{"TOPIC", t.Name, "LITERAL", fmt.Sprint("User:team-", i/100), "*", "READ", "ALLOW"})
		groups := []Group{{Name: fmt.Sprint("billing-", i)}, {Name: fmt.Sprint("search-", i)}}
		for n := range int32(partitions) {
			start := r.Int64N(1e9)
			l := Log{Start: start, End: start + r.Int64N(1e7), Epoch: r.Int32N(100)}
			p.Logs[t.ID] = append(p.Logs[t.ID], l)
			for g := range groups {
				groups[g].Offsets = append(groups[g].Offsets, Offset{TopicID: t.ID, Partition: n, Offset: max(0, l.End-r.Int64N(1000))})
			}
		}
		p.State.Groups = append(p.State.Groups, groups...)
	}
	p.State.Sort()
	return p
}

// storeAndRead returns a point as a reader gets it.
func storeAndRead(t *testing.T, s *bucket.Bucket, p *Point) (*Point, StoredPoint) {
	t.Helper()
	if err := WritePoint(t.Context(), s, "p", "v", p); err != nil {
		t.Fatal(err)
	}
	listed, _, err := ListPoints(t.Context(), s, "p", p.State.Cluster)
	if err != nil || len(listed) != 1 {
		t.Fatalf("%v, %v", listed, err)
	}
	got, err := ReadPoint(t.Context(), s, listed[0])
	if err != nil {
		t.Fatal(err)
	}
	return got, listed[0]
}

func TestPointRoundTrip(t *testing.T) {
	r := seedtest.Rand(t)
	for range 50 {
		p := randomPoint(r, 3+r.IntN(5), 1+r.IntN(4))
		topics := p.State.Topics
		delete(p.Logs, topics[0].ID)
		p.Logs[topics[1].ID] = []Log{}
		p.Logs[topics[2].ID][0] = Log{End: UnknownEnd, Epoch: -1}
		topics[r.IntN(3)].Effective = nil
		p.State.Groups[0].Offsets[0].Metadata = "note"
		p.State.Groups[0].Offsets = append(p.State.Groups[0].Offsets, p.State.Groups[1].Offsets...)
		p.State.Groups[1].Read = p.State.Captured.Add(-time.Hour)
		got, listed := storeAndRead(t, bucket.Plain(sim.New(sim.Options{})), p)
		if !reflect.DeepEqual(got, p) || !listed.Ended.Equal(p.Ended) || listed.Series != p.State.Series() {
			t.Fatalf("got %+v and %+v, listed as %+v\nwant %+v and %+v", got, got.State, listed, p, p.State)
		}
	}
}

// storedPoint is a point of format version 1, which every later version must read.
const storedPoint = `{"version":1,"content":{"state":{"cluster":"c","captured":"2026-03-01T08:00:00Z","topics":[` +
	`{"name":"in","id":"A","partitions":2,"replicas":3},{"name":"out","id":"B","partitions":1,"replicas":3}]},` +
	`"ended":"2026-03-01T08:00:01Z","settings":[{"effective":{"retention.ms":"1"}}],"topic_settings":[0,0],"topic_logs":[2,1],` +
	`"starts":[5,0,7],"lengths":[10,-1,2],"epochs":[3,-1,0],` +
	`"groups":[{"name":"g","topics":[0,0,1],"partitions":[0,1,-1],"lags":[4,-7,0],"metadata":["m","",""]}]}}`

func decodeText(text string) (*Point, error) {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.NoCompression) // the level is valid
	_, err := w.Write([]byte(text))
	if err = errors.Join(err, w.Close()); err != nil {
		return nil, err
	}
	return decodePoint(b.Bytes())
}

func TestStoredPoint(t *testing.T) {
	p, err := decodeText(storedPoint)
	if err != nil {
		t.Fatal(err)
	}
	offsets := []Offset{{TopicID: "A", Offset: 11, Metadata: "m"}, {TopicID: "A", Partition: 1, Offset: 6}, {TopicID: "B", Offset: 9}}
	if got := fmt.Sprint(p.Logs); got != "map[A:[{5 15 3 0 0} {0 -1 -1 0 0}] B:[{7 9 0 0 0}]]" || p.HasMargins || !reflect.DeepEqual(p.State.Groups[0].Offsets, offsets) {
		t.Errorf("logs %s, groups %+v", got, p.State.Groups)
	}
	s := sim.New(sim.Options{})
	p.State.OffsetsTopic = "o"
	_, listed := storeAndRead(t, bucket.Plain(s), p)
	if want := "p/_points/8c40219a46b9f81b/20260301T080001.000Z-f445b65c72ed012b-f7042be43fb80714"; listed.Key != want {
		t.Errorf("got the key %s, want %s", listed.Key, want)
	}
	if bucket.ValidName(bucket.PointsDir) {
		t.Error("the points would be taken for a volume")
	}
}

func TestInvalidPoint(t *testing.T) {
	for name, change := range map[string][2]string{
		"no cluster":       {`"cluster":"c"`, `"cluster":""`},
		"unknown settings": {`"topic_settings":[0,0]`, `"topic_settings":[0,1]`},
		"too few logs":     {`"topic_logs":[2,1]`, `"topic_logs":[2,2]`},
		"too many logs":    {`"topic_logs":[2,1]`, `"topic_logs":[2,0]`},
		"short column":     {`"epochs":[3,-1,0]`, `"epochs":[3]`},
		"negative start":   {`"starts":[5`, `"starts":[-5`},
		"end before start": {`"lengths":[10`, `"lengths":[-2`},
		"unknown topic":    {`"topics":[0,0,1]`, `"topics":[0,1,1]`},
		"short group":      {`"lags":[4,-7,0]`, `"lags":[4]`},
	} {
		if _, err := decodeText(strings.Replace(storedPoint, change[0], change[1], 1)); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := decodeText(strings.Replace(storedPoint, `"version":1`, `"version":2`, 1)); !errors.Is(err, ErrNewer) {
		t.Errorf("a later version: %v", err)
	}
}

func TestPointIsEncrypted(t *testing.T) {
	key, err := codec.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	bare := sim.New(sim.Options{})
	_, listed := storeAndRead(t, bucket.New(bare, codec.StaticKeys{key}), randomPoint(seedtest.Rand(t), 1, 1))
	if _, err := ReadPoint(t.Context(), bucket.Plain(bare), listed); !errors.Is(err, codec.ErrKey) {
		t.Errorf("without the key: %v", err)
	}
}

// The input is the JSON text, because no mutation of the stored bytes passes gzip's checksum.
func FuzzDecodePoint(f *testing.F) {
	f.Add(storedPoint)
	f.Fuzz(func(t *testing.T, text string) {
		p, err := decodeText(text)
		if err != nil {
			if !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrNewer) {
				t.Fatal(err)
			}
			return
		}
		b, err := json.Marshal(p.document())
		if err != nil {
			return // a time that JSON cannot represent
		}
		again, err := decodeText(`{"version":1,"content":` + string(b) + `}`)
		if err != nil || !reflect.DeepEqual(again.Logs, p.Logs) || len(again.State.Groups) != len(p.State.Groups) {
			t.Fatalf("%+v became %+v, %v", p, again, err)
		}
	})
}
