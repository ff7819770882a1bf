// Package groups coordinates the members of consumer groups, with Kafka's classic protocol, and stores
// their offsets. It keeps the members only in memory: after a restart they are unknown, and join again.
//
// A group exists while it has members, and cycles through three states:
//
//	PreparingRebalance   waits until all members have sent JoinGroup
//	CompletingRebalance  waits until the leader has sent the assignments in SyncGroup
//	Stable               until a member joins, leaves, changes its subscription or misses its heartbeats
package groups

import (
	"bytes"
	"crypto/rand"
	"slices"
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

	// maxMemory bounds the subscriptions and assignments of all members, in bytes; see [Quota].
	maxMemory = 32 << 20
	// memberMemory is what a member costs besides those.
	memberMemory = 2 << 10
	// maxProtocols is the number of assignors that a member may offer.
	maxProtocols = 32
	// maxIssued is the number of member ids that may be unused. A client asks again for a dropped one.
	maxIssued = 4096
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
	issued []string // the member ids with which no member has joined yet, the oldest first
	memory Quota
}

// New returns a coordinator. A new group waits initialDelay for further members before it assigns
// partitions. The caller must close the coordinator.
func New(initialDelay time.Duration) *Coordinator {
	return &Coordinator{initialDelay: initialDelay, groups: map[Name]*group{}, memory: NewQuota(maxMemory)}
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

// SetUsers names the users among whom the memory is divided, and removes the members of all others.
func (c *Coordinator) SetUsers(users []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.memory.Users = len(users)
	for name, g := range c.groups {
		if slices.Contains(users, name.User) {
			continue
		}
		for _, m := range slices.Clone(g.members) {
			g.remove(m)
		}
		g.advance()
	}
}

// Join adds a member or updates it. The promise is fulfilled when the rebalance has all members. Join
// copies what it keeps of the request. A promise with MEMBER_ID_REQUIRED has the id to join with.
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
	issued := slices.Index(c.issued, request.MemberID)
	if request.MemberID != "" && issued < 0 {
		before, refusal = g.find(Member{ID: request.MemberID, InstanceID: request.InstanceID})
	}
	switch {
	case refusal != nil:
		return nil, refusal
	case !g.accepts(m, before):
		return nil, kerr.InconsistentGroupProtocol
	case !c.memory.Allows(name.User, m.size()-before.size()):
		return nil, kerr.GroupMaxSizeReached
	}

	result := newPromise[Joined]()

	// A new member learns its id first. Otherwise each request that it gave up would leave a member
	// behind, which would get partitions.
	const firstWithIssuedIDs = 4
	if request.MemberID == "" && m.instanceID == nil && request.Version >= firstWithIssuedIDs {
		c.issued = append(c.issued[max(len(c.issued)-maxIssued, 0):], m.id)
		result <- response[Joined]{Joined{MemberID: m.id}, kerr.MemberIDRequired}
		return result, nil
	}
	if issued >= 0 {
		c.issued = slices.Delete(c.issued, issued, issued+1)
	}

	m.joining = result
	c.groups[name] = g
	if before == nil {
		g.add(m)
	} else {
		g.replace(before, m)
	}
	g.advance()
	return result, nil
}

func newMember(from Client, request *kmsg.JoinGroupRequest) (*member, *kerr.Error) {
	const firstWithSkip = 9
	m := &member{
		id: request.MemberID, instanceID: request.InstanceID, client: from, protocolType: request.ProtocolType,
		canSkipAssignment: request.Version >= firstWithSkip,
		sessionTimeout:    time.Duration(request.SessionTimeoutMillis) * time.Millisecond,
		rebalanceTimeout:  time.Duration(request.RebalanceTimeoutMillis) * time.Millisecond,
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
func (c *Coordinator) Sync(name Name, request *kmsg.SyncGroupRequest) (Promise[Synced], *kerr.Error) {
	from := Member{ID: request.MemberID, InstanceID: request.InstanceID, Generation: request.Generation}

	c.mu.Lock()
	defer c.mu.Unlock()
	g, m, refusal := c.current(name, from)
	if refusal != nil {
		return nil, refusal
	}

	differs := func(given *string, own string) bool { return given != nil && *given != own }
	if differs(request.ProtocolType, m.protocolType) || differs(request.Protocol, g.protocol) {
		return nil, kerr.InconsistentGroupProtocol
	}
	if g.state == preparing {
		return nil, kerr.RebalanceInProgress
	}

	if g.state == completing && m == g.members[0] {
		if refusal := g.assign(request.GroupAssignment); refusal != nil {
			return nil, refusal
		}
	}

	result := newPromise[Synced]()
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

// Extend lets a member's session begin only after a delay, for which the server holds its
// heartbeats up.
func (c *Coordinator) Extend(name Name, who Member, delay time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, m, refusal := c.current(name, who); refusal == nil {
		m.expires = m.expires.Add(delay)
	}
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
