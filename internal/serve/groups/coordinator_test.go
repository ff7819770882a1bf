package groups

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	sessionTimeout   = 10 * time.Second
	rebalanceTimeout = time.Minute
)

// consumer is a member of the group g. Its requests run in the background.
type consumer struct {
	t *testing.T
	*Coordinator
	name Name
	Member
	protocols []string
	metadata  []byte

	waiting    bool
	refusal    *kerr.Error
	joined     Joined
	assignment string
}

// inBubble gives a test a function that returns new consumers of one coordinator.
func inBubble(t *testing.T, test func(t *testing.T, newConsumer func() *consumer)) {
	synctest.Test(t, func(t *testing.T) {
		c := New(InitialDelay)
		defer c.Close()
		test(t, func() *consumer {
			return &consumer{t: t, Coordinator: c, name: Name{Group: "g"}, protocols: []string{"range"}}
		})

		time.Sleep(2 * rebalanceTimeout)
		c.mu.Lock()
		defer c.mu.Unlock()
		if len(c.groups) > 0 || c.memory.total != 0 {
			t.Errorf("%d groups and %d bytes have outlived their members", len(c.groups), c.memory.total)
		}
	})
}

func (c *consumer) start(request func()) *consumer {
	c.waiting = true
	go func() {
		request()
		c.waiting = false
	}()
	synctest.Wait()
	return c
}

func (c *consumer) join() *consumer {
	request := &kmsg.JoinGroupRequest{
		MemberID: c.ID, InstanceID: c.InstanceID, ProtocolType: "consumer",
		SessionTimeoutMillis: int32(sessionTimeout.Milliseconds()), RebalanceTimeoutMillis: int32(rebalanceTimeout.Milliseconds()),
	}
	for _, name := range c.protocols {
		request.Protocols = append(request.Protocols, kmsg.JoinGroupRequestProtocol{Name: name, Metadata: c.metadata})
	}
	return c.start(func() {
		c.joined, c.refusal = outcome(c.Join(c.name, Client{}, request))(c.t.Context())
		c.ID, c.Generation = c.joined.MemberID, c.joined.Generation
	})
}

// sync gives each member its position as its assignment, if the consumer is the leader.
func (c *consumer) sync() *consumer {
	var assignments []kmsg.SyncGroupRequestGroupAssignment
	for i, m := range c.joined.Members {
		assignments = append(assignments, kmsg.SyncGroupRequestGroupAssignment{MemberID: m.MemberID, MemberAssignment: fmt.Append(nil, i)})
	}
	return c.start(func() {
		request := &kmsg.SyncGroupRequest{MemberID: c.ID, InstanceID: c.InstanceID, Generation: c.Generation, GroupAssignment: assignments}
		synced, refusal := outcome(c.Sync(c.name, request))(c.t.Context())
		c.assignment, c.refusal = string(synced.Assignment), refusal
	})
}

func (c *consumer) want(what string, got, want *kerr.Error) {
	c.t.Helper()
	if got != want || c.waiting {
		c.t.Errorf("%s: got %v, want %v; a request is in progress: %v", what, got, want, c.waiting)
	}
}

func (c *consumer) heartbeat() *kerr.Error { return c.Heartbeat(c.name, c.Member) }
func (c *consumer) commit() *kerr.Error    { return c.CheckCommit(c.name, c.Member) }

func sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// form makes new consumers a stable group, whose leader is the first.
func form(all ...*consumer) {
	for _, c := range all {
		c.join()
	}
	sleep(InitialDelay)
	for _, c := range all {
		c.sync()
	}
}

func TestRebalance(t *testing.T) {
	inBubble(t, func(t *testing.T, newConsumer func() *consumer) {
		a, b, outsider := newConsumer(), newConsumer(), newConsumer()
		outsider.Generation = -1
		outsider.want("a commit for an empty group", outsider.commit(), nil)

		a.protocols = []string{"sticky", "range"}
		form(a)
		outsider.want("a commit for a group with members", outsider.commit(), kerr.UnknownMemberID)
		if !b.join().waiting || a.joined.Protocol != "sticky" {
			t.Fatalf("the second member has not waited for the first, which has %+v", a.joined)
		}
		a.want("a heartbeat in a rebalance", a.heartbeat(), kerr.RebalanceInProgress)
		a.want("the commit before a rebalance", a.commit(), nil)

		old := a.Member
		a.join()
		a.want("a commit of the old generation", a.CheckCommit(a.name, old), kerr.IllegalGeneration)
		b.want("a commit before the assignment", b.commit(), kerr.RebalanceInProgress)
		if !b.sync().waiting || len(b.joined.Members) > 0 || b.joined.Protocol != "range" {
			t.Fatalf("the follower has not waited for the leader, or got %+v", b.joined)
		}
		a.sync()
		if a.assignment != "0" || b.assignment != "1" {
			t.Errorf("got the assignments %q and %q", a.assignment, b.assignment)
		}
		b.want("a commit", b.commit(), nil)

		outsider.protocols = []string{"sticky"}
		outsider.want("a protocol that one member lacks", outsider.join().refusal, kerr.InconsistentGroupProtocol)
		a.want("a heartbeat", a.heartbeat(), nil)

		a.want("leaving", a.Leave(a.name, a.Member), nil)
		a.want("a commit after leaving", a.commit(), kerr.UnknownMemberID)
		b.want("a heartbeat after the leader has left", b.heartbeat(), kerr.RebalanceInProgress)
		if b.join().sync().assignment != "0" {
			t.Errorf("the remaining member has %+v", b)
		}
	})
}

func TestSessionExpires(t *testing.T) {
	inBubble(t, func(t *testing.T, newConsumer func() *consumer) {
		a, b := newConsumer(), newConsumer()
		form(a, b)

		sleep(sessionTimeout - time.Second)
		a.want("a heartbeat within both sessions", a.heartbeat(), nil)
		sleep(time.Second)
		a.want("a heartbeat after the other's session", a.heartbeat(), kerr.RebalanceInProgress)
		b.want("a heartbeat after the own session", b.heartbeat(), kerr.UnknownMemberID)
	})
}

// A member that sends only heartbeats blocks neither state of a rebalance for ever.
func TestRebalanceTimeout(t *testing.T) {
	idle := func(c *consumer) {
		for range rebalanceTimeout / time.Second {
			_ = c.heartbeat()
			sleep(time.Second)
		}
		c.want("a heartbeat after the timeout", c.heartbeat(), kerr.UnknownMemberID)
	}
	inBubble(t, func(t *testing.T, newConsumer func() *consumer) {
		a, b, c := newConsumer(), newConsumer(), newConsumer()
		form(a)
		b.join()
		c.join()
		idle(a)
		if len(b.joined.Members) != 2 {
			t.Fatalf("got %+v", b.joined)
		}

		c.sync()
		idle(b)
		c.want("waiting for a leader that sends no assignments", c.refusal, kerr.RebalanceInProgress)
	})
}

func TestStaticMemberIsReplaced(t *testing.T) {
	inBubble(t, func(t *testing.T, newConsumer func() *consumer) {
		before, after := newConsumer(), newConsumer()
		before.InstanceID, after.InstanceID = new("host"), new("host")
		other := newConsumer()
		form(before, other)

		after.want("a restart", after.join().sync().refusal, nil)
		other.want("a heartbeat after the restart", other.heartbeat(), nil)
		if after.assignment != "0" || after.joined.LeaderID == after.ID {
			t.Errorf("the member has the assignment %q after %+v", after.assignment, after.joined)
		}
		before.want("a commit of the predecessor", before.commit(), kerr.FencedInstanceID)
		after.want("a removal by the instance id", after.Leave(after.name, Member{InstanceID: after.InstanceID}), nil)
	})
}

func TestStaticMemberMissesARebalance(t *testing.T) {
	inBubble(t, func(t *testing.T, newConsumer func() *consumer) {
		static, other := newConsumer(), newConsumer()
		static.InstanceID = new("host")
		form(static)

		other.join()
		for range rebalanceTimeout / time.Second {
			_ = static.heartbeat()
			sleep(time.Second)
		}
		other.sync()
		if static.join().sync().assignment != "1" {
			t.Errorf("the member has lost its partitions: %v", static.refusal)
		}
		other.want("a heartbeat after its return", other.heartbeat(), nil)
	})
}

func TestMemoryLimit(t *testing.T) {
	inBubble(t, func(t *testing.T, newConsumer func() *consumer) {
		a, b := newConsumer(), newConsumer()
		a.metadata = make([]byte, maxMemory/2)
		b.metadata = a.metadata
		form(a)
		b.want("a second large member", b.join().refusal, kerr.GroupMaxSizeReached)
		a.want("the first one again", a.join().refusal, nil)
	})
}

// outcome returns a function that waits for a promise, unless its request was refused at once.
func outcome[T any](p Promise[T], refusal *kerr.Error) func(context.Context) (T, *kerr.Error) {
	if refusal != nil {
		return func(context.Context) (none T, _ *kerr.Error) { return none, refusal }
	}
	return p.Wait
}
