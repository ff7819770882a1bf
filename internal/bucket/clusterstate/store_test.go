package clusterstate

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

func at(minute int) time.Time { return time.Date(2026, 1, 1, 0, minute, 0, 0, time.UTC) }

var ordersACL = ACL{ResourceType: "TOPIC", ResourceName: "ord", PatternType: "PREFIXED", Principal: "User:a"}

// sample returns a state with one topic, in which one group has an offset.
func sample(minute int, id string, offset int64) *State {
	return &State{
		Cluster: "c", Captured: at(minute),
		Topics: []Topic{{Name: "orders", ID: id, Partitions: 1, Replicas: 3, Effective: map[string]string{"k": id}}},
		Groups: []Group{{Name: "g", Offsets: []Offset{{TopicID: id, Offset: offset, Metadata: "m"}}}},
		ACLs:   []ACL{ordersACL, {ResourceType: "GROUP", ResourceName: "orders", PatternType: "LITERAL"}},
		Quotas: []Quota{{Entity: []Entity{{Type: "user"}}, Values: map[string]float64{"rate": 1.5}}},
	}
}

// load saves each state in a volume of its own, and loads the state of cluster c.
func load(t *testing.T, states ...*State) *State {
	t.Helper()
	store, volumes := sim.New(sim.Options{}), []string{"empty"}
	for i, s := range states {
		volumes = append(volumes, string(rune('a'+i)))
		if err := Write(t.Context(), bucket.Plain(store), "p", volumes[i+1], s); err != nil {
			t.Fatal(err)
		}
	}
	s, err := Load(t.Context(), bucket.Plain(store), "p", volumes, "c")
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestLoadNewest(t *testing.T) {
	other := &State{Cluster: "other", Captured: at(9)}
	if diff := cmp.Diff(sample(3, "x", 30), load(t, sample(1, "x", 10), sample(3, "x", 30), other, sample(2, "x", 20))); diff != "" {
		t.Error(diff)
	}
	if s := load(t, other); s != nil {
		t.Errorf("got %+v", s)
	}
	other.Earlier = []*State{sample(4, "x", 40)}
	if diff := cmp.Diff(sample(4, "x", 40), load(t, sample(1, "x", 10), other)); diff != "" {
		t.Error(diff)
	}
}

// A deleted topic comes from the volume that saw it last, whichever volume wrote last.
func TestLoadDeletedTopic(t *testing.T) {
	unaware, late := sample(9, "new", 1), sample(9, "new", 1)
	unaware.ACLs = nil
	late.Topics = append(late.Topics, Topic{Name: "orders", ID: "old", Effective: map[string]string{"k": "stale"}, Read: at(1), Deleted: at(9)})
	late.Groups[0].Offsets = append(late.Groups[0].Offsets, Offset{TopicID: "old", Offset: 10})
	for _, newest := range []*State{unaware, late} {
		s := load(t, sample(2, "old", 20), newest, sample(5, "old", 50))
		old := s.Topic("old")
		if old == nil || old.Deleted.IsZero() || old.Effective["k"] != "old" || s.TopicNamed("orders").ID != "new" {
			t.Fatalf("topics: %+v", s.Topics)
		}
		if diff := cmp.Diff([]ACL{ordersACL}, s.TopicACLs(old)); diff != "" {
			t.Error(diff)
		}
		if a, b := s.TopicGroups("old"), s.TopicGroups("new"); a[0].Offsets[0].Offset != 50 || b[0].Offsets[0].Offset != 1 {
			t.Errorf("groups: %+v", s.Groups)
		}
	}
}

// A new topic is not taken for deleted because a capture at about the same time has missed it.
func TestLoadNewTopic(t *testing.T) {
	for minute, deleted := range map[int]bool{2: false, 9: true} {
		s := load(t, sample(1, "x", 10), &State{Cluster: "c", Captured: at(minute)})
		if s.Topic("x").Deleted.IsZero() == deleted || len(s.TopicGroups("x")) != 1 {
			t.Errorf("minute %d: %+v", minute, s)
		}
	}
}

// What the newest writer could not read comes from another volume, but only if that read it later.
func TestLoadFailedParts(t *testing.T) {
	for minute, want := range map[int]int64{1: 20, 5: 99} {
		newest := sample(9, "x", 20)
		newest.Groups[0].Read, newest.ACLs = at(2), nil
		newest.Failures = []Failure{{Part: PartGroups, Complete: at(2)}, {Part: PartACLs}}
		s := load(t, newest, sample(minute, "x", 99))
		if s.Groups[0].Offsets[0].Offset != want || len(s.ACLs) != 2 || !s.Complete(PartACLs).Equal(at(minute)) {
			t.Errorf("with a state of minute %d: %+v", minute, s)
		}
	}
}

func compressed(text string) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write([]byte(text))
	_ = w.Close()
	return b.Bytes()
}

func TestUnusableObjects(t *testing.T) {
	good, _ := format.Encode(1, sample(1, "x", 1))
	flipped := bytes.Clone(good)
	flipped[len(flipped)-6] ^= 1 // in the checksum
	for _, c := range []struct {
		object []byte
		want   error
	}{
		{flipped, ErrCorrupt}, {good[:len(good)-1], ErrCorrupt}, {nil, ErrCorrupt}, {compressed(`{}`), ErrCorrupt},
		{compressed(`{"version":1,"content":{"cluster":"c","earlier":[null]}}`), ErrCorrupt},
		{compressed(`{"version":2,"content":7}`), ErrNewer},
	} {
		store := sim.New(sim.Options{})
		for volume, b := range map[string][]byte{"bad": c.object, "good": good} {
			if _, err := store.Put(t.Context(), bucket.ClusterStateKey("", volume), objstore.BytesBody(b), objstore.PutOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := Load(t.Context(), bucket.Plain(store), "", []string{"bad"}, "c"); !errors.Is(err, c.want) {
			t.Errorf("got %v, want %v", err, c.want)
		}
		if s, err := Load(t.Context(), bucket.Plain(store), "", []string{"bad", "good"}, "c"); err != nil || s.Failure(PartObject) == nil {
			t.Errorf("got %+v, %v", s, err)
		}
	}
}

// A reader does not mistake an object that is replaced between its HEAD and its GET for a corrupt one.
func TestReadWhileReplaced(t *testing.T) {
	small, large := &State{Cluster: "c"}, sample(1, "x", 1)
	for _, states := range [][2]*State{{small, large}, {large, small}} {
		store := sim.New(sim.Options{})
		err := Write(t.Context(), bucket.Plain(store), "", "v", states[0])
		store.SetHook(func(ctx context.Context, op, _ string) error {
			if op != "get" {
				return nil
			}
			return Write(ctx, bucket.Plain(store), "", "v", states[1])
		})
		if s, failed := Read(t.Context(), bucket.Plain(store), "", "v"); errors.Join(err, failed) != nil || !cmp.Equal(s, states[1]) {
			t.Errorf("got %+v, %v, %v", s, err, failed)
		}
	}
}

// A mount replaces a corrupt object, so a single damaged response must not count as one.
func TestReadDamagedInTransit(t *testing.T) {
	store, state, damaged := sim.New(sim.Options{}), sample(1, "x", 1), false
	err := Write(t.Context(), bucket.Plain(store), "", "v", state)
	store.SetHook(func(_ context.Context, op, _ string) error {
		if op != "get" || damaged {
			return nil
		}
		damaged = true
		return objstore.ErrChecksum
	})
	if s, failed := Read(t.Context(), bucket.Plain(store), "", "v"); errors.Join(err, failed) != nil || !cmp.Equal(s, state) {
		t.Errorf("got %+v, %v, %v", s, err, failed)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(`{"version":1,"content":{"cluster":"c","topics":[{"id":"x"},{"id":"x"}],"groups":[{"name":"g","offsets":[{}]}],"failures":[{}]}}`)
	f.Fuzz(func(t *testing.T, text string) {
		for _, b := range [][]byte{[]byte(text), compressed(text)} {
			if s, err := decode(b); err == nil {
				Merge(sample(1, "x", 1), Merge(s, s))
			} else if !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrNewer) {
				t.Error(err)
			}
		}
	})
}
