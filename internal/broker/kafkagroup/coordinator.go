// Package kafkagroup coordinates the members of consumer groups, with Kafka's classic protocol. It keeps
// them only in memory: after a restart they are unknown, and join again.
//
// A group exists while it has members, and cycles through three states:
//
//	PreparingRebalance   waits until all members have sent JoinGroup
//	CompletingRebalance  waits until the leader has sent the assignments in SyncGroup
//	Stable               until a member joins, leaves or misses its heartbeats
package kafkagroup

import (
	"bytes"
	"crypto/rand"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// These are the defaults of Kafka's group.min.session.timeout.ms and group.max.session.timeout.ms.
	minSessionTimeout = 6 * time.Second
	maxSessionTimeout = 30 * time.Minute

	// InitialDelay is the default of Kafka's group.initial.rebalance.delay.ms.
	InitialDelay = 3 * time.Second

	// maxMemory bounds the subscriptions and assignments of all members, in bytes.
	maxMemory = 32 << 20
	// memberMemory is what a member costs besides those.
	memberMemory = 2 << 10
	// maxProtocols is the number of assignors that a member may offer.
	maxProtocols = 32
)

// Name identifies a group. The groups of different users are unrelated.
type Name struct{ User, Group string }

// Client describes the sender of a JoinGroup request.
type Client struct{ ID, Host string }

// Member is what a request says about its sender.
type Member struct {
	ID         string
	InstanceID *string // nil unless it is a static member
	Generation int32
}

// Coordinator has the groups. It is safe for concurrent use.
type Coordinator struct {
	initialDelay time.Duration

	mu     sync.Mutex // guards the fields below, and all groups and members
	groups map[Name]*group
	memory int64
}

// New returns a coordinator. A new group waits initialDelay for further members before it assigns
// partitions. The caller must close the coordinator.
func New(initialDelay time.Duration) *Coordinator {
	return &Coordinator{initialDelay: initialDelay, groups: map[Name]*group{}}
}

// Close forgets all groups, and stops their timers. No other method may be running.
func (c *Coordinator) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range c.groups {
		g.timer.Stop()
	}
	clear(c.groups)
}

// Join adds a member or updates it. The promise is fulfilled when the rebalance has all members. Join
// copies what it keeps of the request.
func (c *Coordinator) Join(name Name, from Client, request *kmsg.JoinGroupRequest) (Promise[Joined], *kerr.Error) {
	m, refusal := newMember(from, request)
	if refusal != nil {
		return nil, refusal
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.groups[name]
	if g == nil {
		g = &group{Coordinator: c, name: name}
	}

	// A static member that has restarted takes the place of its predecessor.
	before := g.withInstance(m.instanceID)
	if request.MemberID != "" {
		before, refusal = g.find(Member{ID: request.MemberID, InstanceID: request.InstanceID})
	}
	switch {
	case refusal != nil:
		return nil, refusal
	case !g.accepts(m, before):
		return nil, kerr.InconsistentGroupProtocol
	case c.memory+m.size()-before.size() > maxMemory:
		return nil, kerr.GroupMaxSizeReached
	}

	result := newPromise[Joined]()
	m.joining = result
	c.groups[name] = g
	g.add(m, before)
	g.advance()
	return result, nil
}

func newMember(from Client, request *kmsg.JoinGroupRequest) (*member, *kerr.Error) {
	m := &member{
		id: request.MemberID, instanceID: request.InstanceID, client: from, protocolType: request.ProtocolType,
		sessionTimeout:   time.Duration(request.SessionTimeoutMillis) * time.Millisecond,
		rebalanceTimeout: time.Duration(request.RebalanceTimeoutMillis) * time.Millisecond,
	}
	switch {
	case m.sessionTimeout < minSessionTimeout || m.sessionTimeout > maxSessionTimeout:
		return nil, kerr.InvalidSessionTimeout
	case m.protocolType == "" || len(request.Protocols) > maxProtocols:
		return nil, kerr.InconsistentGroupProtocol
	}

	if m.id == "" {
		const maxPrefix = 255 // the id must fit into a string of the protocol
		m.id = from.ID[:min(len(from.ID), maxPrefix)] + "-" + rand.Text()
	}
	if m.rebalanceTimeout <= 0 { // version 0 has none
		m.rebalanceTimeout = m.sessionTimeout
	}
	for _, p := range request.Protocols {
		m.protocols = append(m.protocols, kmsg.JoinGroupRequestProtocol{Name: p.Name, Metadata: bytes.Clone(p.Metadata)})
	}
	m.nameSize = len(request.Group)
	return m, nil
}

// Sync promises a member's assignment, which the leader sends. It copies the leader's assignments.
func (c *Coordinator) Sync(name Name, from Member, assignments []kmsg.SyncGroupRequestGroupAssignment) (Promise[[]byte], *kerr.Error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g, m, refusal := c.current(name, from)
	if refusal != nil {
		return nil, refusal
	}
	if g.state == preparing {
		return nil, kerr.RebalanceInProgress
	}

	if g.state == completing && m == g.members[0] {
		if refusal := g.assign(assignments); refusal != nil {
			return nil, refusal
		}
	}

	result := newPromise[[]byte]()
	m.syncing.refuse(kerr.RebalanceInProgress) // the member has given up an earlier request
	m.syncing = result
	g.advance()
	return result, nil
}

// Heartbeat extends a member's session, and tells it about a rebalance.
func (c *Coordinator) Heartbeat(name Name, from Member) *kerr.Error {
	c.mu.Lock()
	defer c.mu.Unlock()
	g, _, refusal := c.current(name, from)
	if refusal == nil && g.state == preparing {
		return kerr.RebalanceInProgress
	}
	return refusal
}

// CheckCommit returns nil if a sender may commit offsets: a member of the current generation, or any
// client while the group has no members.
func (c *Coordinator) CheckCommit(name Name, from Member) *kerr.Error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.groups[name] == nil && from.Generation < 0 {
		return nil
	}

	g, _, refusal := c.current(name, from)
	if refusal == nil && g.state == completing {
		return kerr.RebalanceInProgress
	}
	return refusal
}

// current returns a member of the current generation, and extends its session.
func (c *Coordinator) current(name Name, from Member) (*group, *member, *kerr.Error) {
	g := c.groups[name]
	if g == nil {
		return nil, nil, kerr.UnknownMemberID
	}
	m, refusal := g.find(from)
	if refusal != nil {
		return nil, nil, refusal
	}
	if from.Generation != g.generation {
		return nil, nil, kerr.IllegalGeneration
	}

	m.renew()
	return g, m, nil
}

// Leave removes a member. An operator may name a static member by its instance id alone.
func (c *Coordinator) Leave(name Name, who Member) *kerr.Error {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.groups[name]
	if g == nil {
		return kerr.UnknownMemberID
	}

	if static := g.withInstance(who.InstanceID); static != nil && who.ID == "" {
		who.ID = static.id
	}
	m, refusal := g.find(who)
	if refusal != nil {
		return refusal
	}

	g.remove(m)
	g.advance()
	return nil
}

// Describe returns the state and the members of a group. ok is false if it has no members.
func (c *Coordinator) Describe(name Name) (described kmsg.DescribeGroupsResponseGroup, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	described = kmsg.NewDescribeGroupsResponseGroup()
	described.Group = name.Group
	g := c.groups[name]
	if g == nil {
		return described, false
	}

	described.State, described.ProtocolType = string(g.state), g.members[0].protocolType
	for _, m := range g.members {
		one := kmsg.DescribeGroupsResponseGroupMember{MemberID: m.id, InstanceID: m.instanceID, ClientID: m.client.ID, ClientHost: "/" + m.client.Host}
		if g.state == stable {
			described.Protocol = g.protocol
			one.ProtocolMetadata, _ = m.metadata(g.protocol)
			one.MemberAssignment = m.assignment
		}
		described.Members = append(described.Members, one)
	}
	return described, true
}

// Groups returns the names of a user's groups that have members, in no order.
func (c *Coordinator) Groups(user string) (groups []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name := range c.groups {
		if name.User == user {
			groups = append(groups, name.Group)
		}
	}
	return groups
}
