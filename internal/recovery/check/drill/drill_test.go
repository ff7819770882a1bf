package drill

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

const usersID = "AAAAAAAAAAAAAAAAAAAAAg"

// source is the store of a running cluster. orders-0 has three segments with the offsets 0 to 29,
// and two packs with 30 to 39. users-0 has one segment.
type source struct {
	*catalogtest.Bucket
	t      *testing.T
	broker *catalogtest.Replica
	orders *catalogtest.Log
	packs  []string
	state  *clusterstate.State
	// onRead is called before each read of the drill, and may fail it. It may be nil.
	onRead func(key string) error
}

func newSource(t *testing.T) *source {
	s := &source{Bucket: catalogtest.New(t), t: t}
	s.broker = s.Replica("a", 1, 0)
	s.orders = s.broker.Log("orders-0").Upload(0, 10, 20, 30).Tail(30, 35, 40)
	s.orders.Snapshot = catalogtest.EmptySnapshot()
	s.broker.Topic = usersID
	s.broker.Log("users-0").Upload(0, 10).Snapshot = catalogtest.EmptySnapshot()
	s.state = &clusterstate.State{Cluster: catalogtest.Cluster, Captured: time.Now().Add(-4 * time.Minute)}
	s.addTopic("orders", catalogtest.TopicID)
	s.addTopic("users", usersID)
	s.state.Groups = []clusterstate.Group{{Name: "mail", Offsets: []clusterstate.Offset{{TopicID: usersID, Offset: 4}}}}
	s.state.ACLs = []clusterstate.ACL{{ResourceType: "TOPIC", ResourceName: "users", PatternType: "LITERAL", Operation: "READ", Permission: "ALLOW"}}
	s.publish()
	return s
}

func (s *source) addTopic(name, id string) {
	settings := map[string]string{"cleanup.policy": "delete", "retention.ms": "-1", "min.insync.replicas": "2"}
	s.state.Topics = append(s.state.Topics, clusterstate.Topic{Name: name, ID: id, Partitions: 1, Replicas: 3, Effective: settings})
}

// publish stores the manifests, the tails and the cluster state.
func (s *source) publish() {
	s.broker.PutManifests()
	_, s.packs = s.broker.Backup()
	if err := clusterstate.Write(s.t.Context(), bucket.Plain(s.Bucket), catalogtest.Prefix, "a", s.state); err != nil {
		s.t.Error(err)
	}
}

func (s *source) segment(i int) string { return s.orders.Key(s.orders.Markers[i], bucket.LogSuffix) }
func (s *source) sidecar(i int) string {
	return s.orders.Key(s.orders.Markers[i], bucket.SidecarSuffix)
}

// addPrivateReplica adds a volume with its own uploads of the segments of orders-0.
func (s *source) addPrivateReplica(name string) *catalogtest.Log {
	r := s.Replica(name, int(name[0]), 0)
	r.Private = true
	l := r.Log("orders-0").Upload(0, 10, 20, 30)
	r.PutManifests()
	return l
}

func (s *source) remove(keys ...string) {
	if err := s.Delete(s.t.Context(), keys...); err != nil {
		s.t.Error(err)
	}
}

func (s *source) flip(key string) {
	s.Corrupt(key, func(data []byte) []byte {
		data[len(data)/2] ^= 1
		return data
	})
}

func (s *source) failReads(key string, err error) {
	s.onRead = func(read string) error {
		if read == key {
			return err
		}
		return nil
	}
}

// changeAt changes the store just before the drill first reads a key that contains a text.
func (s *source) changeAt(text string, change func()) {
	var once sync.Once
	s.onRead = func(key string) error {
		if strings.Contains(key, text) {
			once.Do(change)
		}
		return nil
	}
	s.t.Cleanup(func() { once.Do(func() { s.t.Errorf("the drill has not read %s", text) }) })
}

type drillKey struct{}

// run runs a drill whose credentials allow no write.
func (s *source) run(o Options) *Report {
	s.SetHook(func(ctx context.Context, op, key string) error {
		switch {
		case ctx.Value(drillKey{}) == nil:
		case op == "put" || op == "delete":
			s.t.Errorf("the drill sends %s %s", op, key)
			return objstore.ErrAuth
		case op == "get" && s.onRead != nil:
			return s.onRead(key)
		}
		return nil
	})
	o.Source = attach.Store{Store: bucket.Plain(s.Bucket), URL: "s3://bucket/p", Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}
	return Run(context.WithValue(s.t.Context(), drillKey{}, true), o)
}

// verdict has the exit status and the result of each topic.
func verdict(r *Report) string {
	text := fmt.Sprint(r.OK)
	for _, c := range r.Clusters {
		for _, t := range c.Topics {
			text += fmt.Sprintf(" %s:%s", t.Name, t.Result)
		}
	}
	return text
}

// expire removes the first two segments of orders-0, as retention does.
func expire(s *source) {
	s.orders.Start = 20
	s.broker.PutManifests()
	s.remove(s.segment(0), s.sidecar(0), s.segment(1), s.sidecar(1))
}

// replaceTail uploads the tail of orders-0 as a segment, and deletes its packs.
func replaceTail(s *source) {
	old := s.packs
	s.orders.Upload(30, 40).Pieces = nil
	s.publish()
	s.remove(old...)
}

func TestVerdicts(t *testing.T) {
	const (
		passes     = "true orders:attachable users:attachable"
		fails      = "false orders:failed users:attachable"
		incomplete = "false orders:attachable users:attachable"
		unchecked  = "false orders:not_checked users:not_checked"
	)
	for _, test := range []struct {
		name        string
		change      func(*source)
		topics      []string
		quick, deep string
		says        string // in the JSON of the deep drill; a leading ! negates
	}{
		{"healthy", func(*source) {}, nil, passes, passes, "!findings"},
		{"emptied segment", func(s *source) {
			s.orders.Emptied(30, 40).Upload(40, 50).Pieces = nil
			s.publish()
		}, nil, fails, fails, "offsets 30 to 39 are missing"},
		{"emptied segment in the tail", func(s *source) {
			s.orders.Emptied(30, 40).Upload(40, 50)
			s.publish()
		}, nil, passes, passes, "come from another copy"},
		{"segment that is gone without a trace", func(s *source) {
			s.orders.Upload(40, 50).Pieces = nil
			s.orders.Contiguous = true
			s.publish()
		}, nil, incomplete, incomplete, "offsets are missing in a log that is not compacted"},
		{"directory with a date", func(s *source) {
			s.broker.Topic = "AAAAAAAAAAAAAAAAAAAAAw"
			s.broker.Log("bad-20260101").Upload(0, 10)
			s.publish()
		}, nil, passes, passes, "bad-20260101: the directory is ignored"},
		{"copy of a partition", func(s *source) {
			s.broker.Log("users-2147483647").Upload(0, 10)
			s.publish()
		}, nil, passes, passes, "users-2147483647: the directory is ignored"},
		{"missing segment", func(s *source) { s.remove(s.segment(1)) }, nil, fails, fails, "offsets 10 to 19 are missing"},
		{"archived segment", func(s *source) { s.Archive(s.segment(0), true) }, nil, fails, fails, "offsets 0 to 9 are missing"},
		{"flipped byte in a segment", func(s *source) { s.flip(s.segment(1)) }, nil, passes, fails, "does not match the digest"},
		{"missing pack", func(s *source) { s.remove(s.packs[0]) }, nil, fails, fails, "Offsets 30 to 34 cannot be used"},
		{"archived pack", func(s *source) { s.Archive(s.packs[1], true) }, nil, fails, fails, "Offsets 35 to 39 cannot be used"},
		{"flipped byte in a pack", func(s *source) { s.flip(s.packs[1]) }, nil, passes, fails, "does not match its checksum"},
		{"flipped byte in a sidecar object", func(s *source) { s.flip(s.sidecar(1)) }, nil, passes, passes, "rebuilt from the records"},
		{"missing sidecar object of a damaged segment", func(s *source) {
			s.remove(s.sidecar(1))
			s.flip(s.segment(1))
		}, nil, fails, fails, "offsets 10 to 19"},
		{"flipped byte in the copy that attach references", func(s *source) {
			s.addPrivateReplica("b")
			s.flip(s.segment(1))
		}, nil, passes, fails, "which attach would reference"},
		{"flipped byte in a copy that attach would reject", func(s *source) {
			l := s.addPrivateReplica("b")
			s.addPrivateReplica("c")
			s.Archive(s.segment(1), true)
			s.flip(l.Key(l.Markers[1], bucket.LogSuffix))
		}, nil, passes, passes, "offsets 10 to 19 come from another copy"},
		{"gap that no replica has uploaded", func(s *source) {
			s.orders.Upload(50, 60)
			s.broker.Claim(time.Hour)
			s.publish()
		}, nil, fails, fails, "offsets 40 to 49 are missing"},
		{"key of one segment is lost", func(s *source) { s.failReads(s.segment(1), codec.ErrKey) }, nil, fails, fails, codec.ErrKey.Error()},
		{"no permission to read", func(s *source) { s.failReads(s.segment(1), objstore.ErrAuth) }, nil, unchecked, unchecked, "was not checked"},

		{"no cluster state", func(s *source) { s.remove(bucket.ClusterStateKey(catalogtest.Prefix, "a")) }, nil, incomplete, incomplete, "!state_age"},
		{"damaged cluster state", func(s *source) { s.flip(bucket.ClusterStateKey(catalogtest.Prefix, "a")) }, nil, unchecked, unchecked, "no saved cluster state can be used"},
		{"topic only in the cluster state", func(s *source) {
			s.addTopic("views", "AAAAAAAAAAAAAAAAAAAAAw")
			s.publish()
		}, nil, "false orders:attachable users:attachable views:failed", "", "the store has no log of this partition"},
		{"deleted topic", deleteUsers, nil, "true orders:attachable", "", ""},
		{"deleted topic by name", deleteUsers, []string{"users"}, "true users:attachable", "", ""},
		{"pattern avoids the damage", func(s *source) { s.remove(s.segment(1)) }, []string{"u*"}, "true users:attachable", "", ""},
		{"no pattern matches", func(*source) {}, []string{"order"}, "false", "", `no topic to attach matches \"order\"`},
		{"one pattern does not match", func(*source) {}, []string{"users", "x*"}, "false users:attachable", "", `matches \"x*\"`},

		{"records past their retention", func(s *source) {
			s.state.Topics[0].Effective["retention.bytes"] = "1"
			s.publish()
		}, nil, passes, passes, `"exceeded_retention":["retention.bytes"]`},
		{"retention during the reads", func(s *source) { s.changeAt(s.segment(0), func() { expire(s) }) }, nil, passes, passes, `"start":20,"end":40`},
		{"retention that only a new view shows", func(s *source) {
			s.changeAt(s.segment(0), func() {
				s.orders.Start = 20
				s.broker.Backup()
				s.remove(s.segment(0), s.segment(1))
			})
		}, nil, passes, passes, `"start":20,"end":40`},
		{"segment replaces the tail", func(s *source) { s.changeAt("/pack-", func() { replaceTail(s) }) }, nil, passes, passes, `"start":0,"end":40`},
		{"merge replaces the packs", func(s *source) {
			s.changeAt("/pack-", func() {
				old := s.packs
				s.orders.Pieces = nil
				s.orders.Tail(30, 40)
				s.publish()
				s.remove(old...)
			})
		}, nil, passes, passes, "!findings"},
	} {
		for deep, want := range map[bool]string{false: test.quick, true: test.deep} {
			t.Run(fmt.Sprintf("%s, deep %t", test.name, deep), func(t *testing.T) {
				s := newSource(t)
				test.change(s)
				r := s.run(Options{Topics: test.topics, Deep: deep})
				encoded, err := json.Marshal(r)
				if want == "" {
					want = test.quick
				}
				if got := verdict(r); got != want || r.OK != (r.Error == "") || err != nil {
					t.Errorf("got %q, want %q; %v: %s", got, want, err, encoded)
				}
				text, negated := strings.CutPrefix(test.says, "!")
				if deep && strings.Contains(string(encoded), text) == negated {
					t.Errorf("want %q in %s", test.says, encoded)
				}
			})
		}
	}
}

func deleteUsers(s *source) {
	s.state.Topics[1].Deleted = time.Now()
	s.publish()
}

// Both kinds of drill report the same extent, and progress up to the end.
func TestOneCluster(t *testing.T) {
	if r := newSource(t).run(Options{Cluster: catalogtest.Cluster}); !r.OK || len(r.Clusters) != 1 {
		t.Errorf("got %+v", r)
	}
	if r := newSource(t).run(Options{Cluster: "other"}); r.OK || !strings.Contains(r.Error, "--cluster other") {
		t.Errorf("got %+v", r)
	}
}

func TestReportAndProgress(t *testing.T) {
	for _, deep := range []bool{false, true} {
		var last [3]int64
		r := newSource(t).run(Options{Deep: deep, Progress: func(done, total, bytes int64) { last = [3]int64{done, total, bytes} }})
		c := r.Clusters[0]
		orders := c.Topics[0]
		if !orders.Newest.Equal(segmenttest.Time(39)) || orders.Partitions[0].End != 40 || orders.Bytes == 0 || *c.StateAgeSeconds < 240 {
			t.Errorf("deep %t: %+v", deep, c)
		}
		if last[0] != 2 || last[1] != 2 || last[2] == 0 {
			t.Errorf("deep %t: the last progress is %v", deep, last)
		}
		if saysSo := strings.Contains(fmt.Sprint(r.NotChecked), "checksums"); saysSo == deep {
			t.Errorf("deep %t: not checked: %q", deep, r.NotChecked)
		}
	}
}

func TestRecoveryPoint(t *testing.T) {
	s := newSource(t)
	check := func(captured time.Time, note string) {
		t.Helper()
		r := s.run(Options{})
		if p := r.Clusters[0].RecoveryPoint; !r.OK || p == nil || !p.Captured.Equal(captured) || !strings.Contains(fmt.Sprint(p.Notes), note) {
			t.Errorf("the point is %+v in %+v", p, r)
		}
	}
	check(time.Time{}, "no recovery point is complete")
	s.state.Captured = time.Now()
	for i, end := range []int64{40, 41} {
		state := *s.state
		state.Captured = state.Captured.Add(time.Duration(i-1) * time.Minute)
		p := &clusterstate.Point{State: &state, Ended: state.Captured, Logs: map[string][]clusterstate.Log{catalogtest.TopicID: {{End: end}}, usersID: {{End: 10}}}}
		if err := clusterstate.WritePoint(t.Context(), bucket.Plain(s.Bucket), catalogtest.Prefix, "a", p); err != nil {
			t.Fatal(err)
		}
	}
	check(s.state.Captured.Add(-time.Minute), "orders-0 holds the recovery point back")
}

func TestOldestPointOfAllRounds(t *testing.T) {
	var c Cluster
	for _, seconds := range []int64{2, 1, 3} {
		plan := &attachplan.Plan{Groups: []attachplan.Group{{}}}
		plan.RecoveryPoint.Captured = time.Unix(seconds, 0).UTC()
		c.add(&attach.Proposal{Plan: plan}, nil)
	}
	c.add(&attach.Proposal{Plan: &attachplan.Plan{}}, nil) // a plan without groups needs no point
	if got, err := json.Marshal(c); err != nil || !strings.Contains(string(got), `"recovery_point":{"captured":"1970-01-01T00:00:01Z"}`) {
		t.Errorf("got %s, %v", got, err)
	}
}

// A second round reads no object again that has passed.
func TestRoundsReadSegmentsOnce(t *testing.T) {
	s := newSource(t)
	s.state.Topics[0].Partitions = 2 // the store lacks the second one
	s.publish()
	var read sync.Map
	s.onRead = func(key string) error {
		if _, again := read.LoadOrStore(key, nil); again && key == s.segment(0) {
			t.Errorf("%s is read twice", key)
		}
		return nil
	}
	if r := s.run(Options{Deep: true}); r.OK {
		t.Error("the drill has passed")
	}
}
