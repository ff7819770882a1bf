//go:build nightly

package readbucket

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// blockedAfter is how long both servers must withhold a response before the next request is sent.
// The protocol has no event that shows that a request waits for other members.
const blockedAfter = 250 * time.Millisecond

// unknownMember is an id that neither server has issued.
const unknownMember = "unknown-member"

// comparedGroup is one group on both servers. Index 0 of its pairs is the broker, and 1 the
// replica.
type comparedGroup struct {
	*comparedLog
	name string
	// Each server chooses its own member ids, so the test gives each pair of them an alias.
	ids      map[string][2]string
	pending  []*groupCall
	requests sync.WaitGroup
	history  []string
	finished []finishedCall // those that are not compared yet
	hasLeft  bool           // a member has
}

type finishedCall struct {
	request         kmsg.Request
	broker, replica kmsg.Response
}

// groupMember is one run of a consumer.
type groupMember struct {
	alias      string
	instanceID *string
	generation int32
	protocols  []kmsg.JoinGroupRequestProtocol
	isWaiting  bool
	// next is the request that a real consumer would send now.
	next kmsg.Key
}

// groupCall is a request to both servers.
type groupCall struct {
	from      *groupMember
	request   kmsg.Request
	responses [2]chan kmsg.Response
}

// compareGroup lets three consumers follow the protocol, and leave, restart or deviate at any
// point.
func (l *comparedLog) compareGroup(name string, static bool) {
	g := &comparedGroup{comparedLog: l, name: name, ids: map[string][2]string{}}
	ctx, cancel := context.WithCancel(l.Ctx)
	defer g.requests.Wait()
	defer cancel()

	// The group does not exist yet.
	unknown := g.addAlias(unknownMember, unknownMember)
	for _, key := range []kmsg.Key{kmsg.JoinGroup, kmsg.SyncGroup, kmsg.Heartbeat, kmsg.OffsetCommit, kmsg.LeaveGroup} {
		g.send(ctx, &groupMember{alias: unknown, generation: 1, protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}}}, key)
	}

	var members [3]*groupMember
	reported := len(l.reported)
	for step := 0; step < 70 && len(l.reported) == reported; step++ {
		i := l.random.IntN(len(members))
		restarts := static && l.random.IntN(12) == 0
		if members[i] == nil || restarts {
			members[i] = &groupMember{next: kmsg.JoinGroup, protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: []byte{byte(i)}}}}
		}
		m := members[i]
		if static {
			m.instanceID = new(fmt.Sprint("instance-", i))
		}

		key := m.next
		isMember := m.generation > 0
		if isMember && l.random.IntN(4) == 0 {
			key = pick(l.comparison, kmsg.JoinGroup, kmsg.SyncGroup, kmsg.Heartbeat, kmsg.OffsetCommit, kmsg.LeaveGroup)
		}
		if m.isWaiting && (key == kmsg.JoinGroup || key == kmsg.SyncGroup) {
			continue
		}

		g.send(ctx, m, key)
		for m.next == kmsg.JoinGroup && m.alias != "" && m.generation == 0 && !m.isWaiting { // it has learned its id
			g.send(ctx, m, kmsg.JoinGroup)
		}
		if !g.compareState() {
			break
		}
	}

	if len(l.reported) > reported {
		l.T.Logf("the requests of %s: %s", name, strings.Join(g.history, ", "))
	}
}

// request returns a member's request for one of the servers.
func (g *comparedGroup) request(m *groupMember, key kmsg.Key, side int) kmsg.Request {
	id := g.ids[m.alias][side]
	switch key {
	case kmsg.JoinGroup:
		const timeout = 600_000
		return &kmsg.JoinGroupRequest{
			Group: g.name, MemberID: id, InstanceID: m.instanceID, ProtocolType: "test", Protocols: m.protocols,
			SessionTimeoutMillis: timeout, RebalanceTimeoutMillis: timeout,
		}
	case kmsg.SyncGroup:
		request := &kmsg.SyncGroupRequest{Group: g.name, MemberID: id, InstanceID: m.instanceID, Generation: m.generation, ProtocolType: new("test"), Protocol: new("range")}
		for alias, ids := range g.ids {
			assignment := kmsg.SyncGroupRequestGroupAssignment{MemberID: ids[side], MemberAssignment: fmt.Appendln(nil, alias, m.generation)}
			request.GroupAssignment = append(request.GroupAssignment, assignment)
		}
		return request
	case kmsg.OffsetCommit:
		topics := []kmsg.OffsetCommitRequestTopic{{Topic: "t", TopicID: g.id, Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, 1)}}
		return &kmsg.OffsetCommitRequest{Group: g.name, MemberID: id, InstanceID: m.instanceID, Generation: m.generation, Topics: topics}
	case kmsg.LeaveGroup:
		return &kmsg.LeaveGroupRequest{Group: g.name, MemberID: id, Members: []kmsg.LeaveGroupRequestMember{{MemberID: id, InstanceID: m.instanceID}}}
	}
	return &kmsg.HeartbeatRequest{Group: g.name, MemberID: id, InstanceID: m.instanceID, Generation: m.generation}
}

// send sends a request to both servers, and collects the responses that it causes.
func (g *comparedGroup) send(ctx context.Context, m *groupMember, key kmsg.Key) {
	if key == kmsg.JoinGroup && g.random.IntN(6) == 0 {
		m.protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: fmt.Append(nil, "subscription ", len(g.history))}}
	}
	version := pick[int16](g.comparison, 5, 6, 7, 8, 9) // those of JoinGroup with an instance id
	if key != kmsg.JoinGroup || m.instanceID == nil {
		version = g.versioned(key.Request()).GetVersion()
	}
	g.history = append(g.history, fmt.Sprintf("%s%s %s v%d", *cmp.Or(m.instanceID, new("")), m.alias, key.Name(), version))

	call := &groupCall{from: m}
	for side, address := range []string{g.Bootstrap(), g.replica} {
		request, result := g.request(m, key, side), make(chan kmsg.Response, 1)
		request.SetVersion(version)
		call.request, call.responses[side] = request, result
		g.requests.Go(func() {
			if response, err := exchange(ctx, address, request); err == nil {
				result <- response
			}
		})
	}
	m.isWaiting = m.isWaiting || key == kmsg.JoinGroup || key == kmsg.SyncGroup
	if key == kmsg.LeaveGroup { // the member gives up its other request, which Kafka may never answer
		g.pending = slices.DeleteFunc(g.pending, func(other *groupCall) bool { return other.from == m })
		g.hasLeft, m.isWaiting = true, false
	}
	g.pending = append(g.pending, call)

	g.awaitResponses()
	g.pending = slices.DeleteFunc(g.pending, g.finish)
}

// awaitResponses waits until both servers have answered the same requests, and the others wait for
// a rebalance.
func (g *comparedGroup) awaitResponses() {
	began := time.Now()
	err := wait.Within(g.Ctx, wait.Timeout(), func() (bool, error) {
		isSettled := time.Since(began) > blockedAfter
		describe := &kmsg.DescribeGroupsRequest{Groups: []string{g.name}}
		group := g.ask(g.Bootstrap(), describe)[0].(*kmsg.DescribeGroupsResponse).Groups[0]
		waitsIn := map[kmsg.Key]string{kmsg.JoinGroup: "PreparingRebalance", kmsg.SyncGroup: "CompletingRebalance"}

		for _, call := range g.pending {
			responses := len(call.responses[0]) + len(call.responses[1])
			isBlocked := responses == 0 && isSettled && len(group.Members) > 1 && group.State == waitsIn[kmsg.Key(call.request.Key())]
			if responses < 2 && !isBlocked {
				return false, nil
			}
		}
		return true, nil
	})
	if err != nil {
		g.T.Fatalf("only one server has responded after %s", strings.Join(g.history, ", "))
	}
}

// finish collects the responses of a call, and reports whether it has them.
func (g *comparedGroup) finish(call *groupCall) bool {
	if len(call.responses[0]) == 0 {
		return false
	}
	broker, replica := <-call.responses[0], <-call.responses[1]
	call.from.react(broker)

	if want, ok := broker.(*kmsg.JoinGroupResponse); ok && want.MemberID != "" {
		got := replica.(*kmsg.JoinGroupResponse)
		alias := g.addAlias(want.MemberID, got.MemberID)
		if want.ErrorCode == 0 || want.ErrorCode == kerr.MemberIDRequired.Code {
			call.from.alias = alias
		}
	}
	g.finished = append(g.finished, finishedCall{call.request, broker, replica})
	return true
}

// react decides on a member's next request.
func (m *groupMember) react(response kmsg.Response) {
	var code int16
	switch r := response.(type) {
	case *kmsg.JoinGroupResponse:
		code, m.isWaiting, m.next, m.generation = r.ErrorCode, false, kmsg.SyncGroup, max(r.Generation, m.generation)
	case *kmsg.SyncGroupResponse:
		code, m.isWaiting, m.next = r.ErrorCode, false, kmsg.Heartbeat
	case *kmsg.HeartbeatResponse:
		code = r.ErrorCode
	}

	if code != 0 {
		m.next = kmsg.JoinGroup
	}
	if code == kerr.UnknownMemberID.Code || code == kerr.FencedInstanceID.Code {
		m.alias, m.generation = "", 0
	}
}

func (g *comparedGroup) addAlias(broker, replica string) string {
	alias := fmt.Sprintf("<%08x>", crc32.ChecksumIEEE([]byte(broker)))
	if _, known := g.ids[alias]; !known && replica != "" {
		g.ids[alias] = [2]string{broker, replica}
	}
	return alias
}

// fields returns the fields of a response, with aliases instead of member ids. It only counts the
// members that have not learned their ids yet.
func (g *comparedGroup) fields(response kmsg.Response, side int) fields {
	var pairs []string
	for alias, ids := range g.ids {
		pairs = append(pairs, ids[side], alias)
	}
	replacer := strings.NewReplacer(pairs...)

	f := fields{}
	for path, value := range fieldsOf(response) {
		path = replacer.Replace(path)
		if before, after, isMember := strings.Cut(path, ".Members["); isMember && after[0] != '<' {
			f[before+".FieldsOfNewMembers"] += "+"
		} else {
			f[path] = replacer.Replace(value)
		}
	}
	return f
}

// compareState compares the finished calls and the group's description. It returns false if the
// servers may differ from now on.
func (g *comparedGroup) compareState() bool {
	describe := g.versioned(&kmsg.DescribeGroupsRequest{Groups: []string{g.name}})
	broker := g.ask(g.Bootstrap(), describe)[0].(*kmsg.DescribeGroupsResponse)
	calls := append(g.finished, finishedCall{describe, broker, g.ask(g.replica, describe)[0]})
	g.finished = nil

	for _, call := range calls {
		want, got := g.fields(call.broker, 0), g.fields(call.replica, 1)

		// If the leader has left, Kafka elects any member.
		const leader = "JoinGroup.LeaderID"
		if g.hasLeft && want[leader] != got[leader] {
			return false
		}
		g.report(unintended(call.request, want, got))
	}

	// A replica keeps only the offsets of a group without members, so its generations begin again.
	return len(broker.Groups[0].Members) > 0
}
