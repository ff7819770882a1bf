package share

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// broker is a member of a group, with its partitions.
type broker struct {
	*Group
	roster     Roster
	partitions []string
}

func newBroker(s *bucket.Bucket, name string, partitions ...string) *broker {
	return &broker{Group: &Group{Store: s, Volume: "p/" + name}, partitions: partitions}
}

func (b *broker) announce(ctx context.Context) error {
	if err := b.Announce(ctx, groupDir, b.partitions...); err != nil {
		return err
	}
	return b.roster.Refresh(ctx, b.Group, groupDir, b.partitions)
}

// introduce announces each broker twice, so that all know each other.
func introduce(t *testing.T, brokers ...*broker) {
	t.Helper()
	for _, b := range slices.Concat(brokers, brokers) {
		if err := b.announce(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// In a large group, the three replicas of a partition divide the period among themselves. Each is
// the first for a share of the segments, and a sole replica never waits.
func TestStaggerAmongReplicas(t *testing.T) {
	s := sim.New(sim.Options{})
	all := []*broker{newBroker(bucket.Plain(s), "a", "t-0", "solo-0"), newBroker(bucket.Plain(s), "b", "t-0"), newBroker(bucket.Plain(s), "c", "t-0"), newBroker(bucket.Plain(s), "empty")}
	for i := range 20 {
		all = append(all, newBroker(bucket.Plain(s), fmt.Sprint("other", i), "t-1"))
	}
	introduce(t, all...)
	first := make([]int, 3)
	for i := range 300 {
		var delays []time.Duration
		for j, b := range all[:3] {
			delay := b.roster.StaggerDelay(b.Group, "t-0", fmt.Sprint(i))
			delays = append(delays, delay)
			if delay == 0 {
				first[j]++
			}
		}
		slices.Sort(delays)
		if !slices.Equal(delays, []time.Duration{0, StaggerWindow / 3, 2 * StaggerWindow / 3}) {
			t.Fatalf("segment %d has the delays %v", i, delays)
		}
		if delay := all[0].roster.StaggerDelay(all[0].Group, "solo-0", fmt.Sprint(i)); delay != 0 {
			t.Fatalf("the only replica waits for %v", delay)
		}
	}
	if slices.Min(first) < 70 {
		t.Errorf("of 300 segments the replicas upload %v", first)
	}
}

// A member whose object does not list partitions counts as a replica of every partition.
func TestMembersWithUnknownPartitions(t *testing.T) {
	for name, body := range map[string]string{"older version": `{"volume":"p/x"}`, "damaged": `{"partitions":["t`, "empty": ""} {
		t.Run(name, func(t *testing.T) {
			s := sim.New(sim.Options{})
			if _, err := s.Put(t.Context(), MemberKey(groupDir, "p/x"), objstore.BytesBody([]byte(body)), objstore.PutOptions{}); err != nil {
				t.Fatal(err)
			}
			a := newBroker(bucket.Plain(s), "a", "t-0")
			introduce(t, a, newBroker(bucket.Plain(s), "b", "t-1"))
			if got := a.roster.replicas(a.Group, "t-0"); !slices.Equal(got, []string{"p/x"}) {
				t.Errorf("the other replicas are %q", got)
			}
		})
	}
}

// Without claims, replicas stagger a new partition's uploads even before they know of each other.
func TestNewPartitionWithoutClaims(t *testing.T) {
	s := sim.New(sim.Options{})
	a, b := newBroker(bucket.Plain(s), "a"), newBroker(bucket.Plain(s), "b")
	a.NoClaims = true
	introduce(t, a, b)
	a.partitions = []string{"t-0"}
	for refreshes, want := range []int{1, 1, 0} {
		if got := a.roster.replicas(a.Group, "t-0"); len(got) != want {
			t.Errorf("after %d refreshes the other replicas are %q", refreshes, got)
		}
		if err := a.announce(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// A refresh reads only the member objects that have changed, and a failed read loses nothing.
func TestRefreshRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		a, b, c := newBroker(bucket.Plain(s), "a", "t-0"), newBroker(bucket.Plain(s), "b", "t-1"), newBroker(bucket.Plain(s), "c", "t-0")
		introduce(t, a, b, c)
		time.Sleep(time.Minute)
		b.partitions = []string{"t-0"}
		introduce(t, b)

		s.SetHook(func(_ context.Context, op, _ string) error {
			if op == "get" {
				return objstore.ErrTransient
			}
			return nil
		})
		err := a.announce(t.Context())
		if got := a.roster.replicas(a.Group, "t-0"); !errors.Is(err, objstore.ErrTransient) || !slices.Equal(got, []string{"p/c"}) {
			t.Errorf("after a failed read the other replicas are %q, and the error is %v", got, err)
		}
		s.SetHook(nil)
		before := s.Count("get")
		introduce(t, a)
		if got, gets := a.roster.replicas(a.Group, "t-0"), s.Count("get")-before; len(got) != 2 || gets != 1 {
			t.Errorf("after %d GETs the other replicas are %q", gets, got)
		}
	})
}

func FuzzDecodePartitions(f *testing.F) {
	f.Add([]byte(`{"volume":"a","partitions":["t-0","t-1"]}`))
	f.Add([]byte(`{"volume":"a"}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		if set := decodePartitions(body); !slices.IsSorted(set) {
			t.Errorf("the set %v is not sorted", set)
		}
	})
}
