package kafkaapi

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// commit commits an offset of t-0 for the group g, without being a member.
func (c *client) commit(offset int64, metadata string) int16 {
	c.t.Helper()
	partition := kmsg.OffsetCommitRequestTopicPartition{Offset: offset, LeaderEpoch: 9, Metadata: &metadata}
	request := &kmsg.OffsetCommitRequest{Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{partition}}}}
	return ask[*kmsg.OffsetCommitResponse](c, request).Topics[0].Partitions[0].ErrorCode
}

// wantCommitted checks the offset of t-0 in the group g, by its name and among all offsets.
func (c *client) wantCommitted(want int64) {
	c.t.Helper()
	request := &kmsg.OffsetFetchRequest{Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0}}}}
	if got := ask[*kmsg.OffsetFetchResponse](c, request).Topics[0].Partitions[0]; got.Offset != want || got.LeaderEpoch != -1 || got.ErrorCode != 0 {
		c.t.Errorf("got %+v, want the committed offset %d", got, want)
	}
	if all := ask[*kmsg.OffsetFetchResponse](c, &kmsg.OffsetFetchRequest{Group: "g"}).Topics; (len(all) > 0) != (want >= 0) {
		c.t.Errorf("the group has the offsets %+v, want %d", all, want)
	}
}

func (c *client) deleteGroup() int16 {
	c.t.Helper()
	return ask[*kmsg.DeleteGroupsResponse](c, &kmsg.DeleteGroupsRequest{Groups: []string{"g"}}).Groups[0].ErrorCode
}

// The requests of all members together need more memory than the server has for requests.
func TestLargeGroupJoinsAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Tail(0, 10)
		w.store()
		leader := w.start()
		join := func(c *client, id string) *kmsg.JoinGroupResponse {
			return ask[*kmsg.JoinGroupResponse](c, &kmsg.JoinGroupRequest{
				Version: 3, Group: "g", MemberID: id, SessionTimeoutMillis: 45_000, RebalanceTimeoutMillis: 300_000, ProtocolType: "consumer",
				Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: make([]byte, 100<<10)}},
			})
		}
		id := join(leader, "").MemberID

		const others = 50
		var joining sync.WaitGroup
		defer joining.Wait()
		for range others {
			joining.Go(func() { join(leader.another(), "") })
		}
		synctest.Wait()

		began := time.Now()
		if got := join(leader, id); len(got.Members) != others+1 || time.Since(began) > 0 {
			t.Errorf("the group has %d members after %v", len(got.Members), time.Since(began))
		}
	})
}

func TestCommittedOffsets(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Tail(0, 10)
		w.store()
		w.stateDir = t.TempDir()
		c := w.start()
		c.wantCommitted(-1)

		wantCode(t, "an offset of the cluster, beyond the store", c.commit(50, ""), nil)
		wantCode(t, "too much metadata", c.commit(1, strings.Repeat("x", maxMetadata+1)), kerr.OffsetMetadataTooLarge)
		c.stopServer()
		c = w.start()
		c.wantCommitted(50)

		w.replica.Topic = otherTopicID
		w.replica.Log("t-0").Tail(0, 5)
		w.publish()
		c.wantCommitted(-1)

		wantCode(t, "a deletion", c.deleteGroup(), nil)
		wantCode(t, "a second deletion", c.deleteGroup(), kerr.GroupIDNotFound)

		if err := os.RemoveAll(w.stateDir); err != nil {
			t.Fatal(err)
		}
		wantCode(t, "a commit that cannot be saved", c.commit(3, ""), kerr.CoordinatorNotAvailable)
		c.wantCommitted(-1)
	})
}

// member is a consumer in the group g that commits only when the test does.
type member struct {
	*kgo.Client
	assigned atomic.Int64
}

func newMember(t *testing.T, address string) *member {
	m := &member{}
	count := func(sign int) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			m.assigned.Add(int64(sign * len(partitions["t"])))
		}
	}
	m.Client = newConsumer(t, address, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit(), kgo.HeartbeatInterval(50*time.Millisecond),
		kgo.OnPartitionsAssigned(count(1)), kgo.OnPartitionsRevoked(count(-1)), kgo.OnPartitionsLost(count(-1)))
	return m
}

// take reads and commits n records, and returns their partitions and offsets.
func (m *member) take(t *testing.T, n int) (positions []string) {
	t.Helper()
	records, err := poll(t, m.Client, n)
	if err == nil {
		err = m.CommitRecords(t.Context(), records...)
	}
	if err != nil {
		t.Fatal(err)
	}

	for _, r := range records {
		positions = append(positions, fmt.Sprint(r.Partition, "/", r.Offset))
	}
	return positions
}

func TestClientGroupRebalancesAndResumes(t *testing.T) {
	w := newRealWorld(t)
	w.stateDir = t.TempDir()
	grow := func(from, next uint64) {
		for _, l := range w.replica.Logs {
			l.Tail(from, next)
		}
		w.store()
	}
	w.replica.Log("t-0")
	w.replica.Log("t-1")
	grow(0, 10)

	l, address := listen(t)
	w.server.Peers.All = []Address{address}
	stop := w.serve(l)
	first := newMember(t, l.Addr().String())
	got := first.take(t, 20)

	second := newMember(t, l.Addr().String())
	wait.Eventually(t, "each member has a partition", func() bool { return first.assigned.Load() == 1 && second.assigned.Load() == 1 })
	grow(10, 15)
	got = slices.Concat(got, first.take(t, 5), second.take(t, 5))

	lags, err := kadm.NewClient(first.Client).Lag(t.Context())
	if g := lags["g"]; err != nil || g.Error() != nil || g.State != "Stable" || len(g.Members) != 2 || len(g.Lag["t"]) != 2 || g.Lag.Total() != 0 {
		t.Errorf("got the lags %+v and %v", lags, err)
	}

	first.Close()
	second.Close()
	stop()
	grow(15, 20)
	got = append(got, newMember(t, w.serveSocket()).take(t, 10)...)

	slices.Sort(got)
	if len(slices.Compact(got)) != 40 {
		t.Errorf("the group has not received each record once: %v", got)
	}
}
