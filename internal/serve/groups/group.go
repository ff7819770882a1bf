package groups

import (
	"bytes"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// state has Kafka's name for the state of a group.
type state string

const (
	preparing  state = "PreparingRebalance"
	completing state = "CompletingRebalance"
	stable     state = "Stable"
)

// Joined is the result of a rebalance for one member.
type Joined struct {
	Generation             int32
	ProtocolType, Protocol string
	MemberID, LeaderID     string
	// Members is empty unless the member is the leader, which must assign the partitions.
	Members []kmsg.JoinGroupResponseMember
	// SkipAssignment tells a leader that has restarted that the assignments remain.
	SkipAssignment bool
}

// Synced is a member's share of a generation.
type Synced struct {
	ProtocolType, Protocol string
	Assignment             []byte
}

// group is guarded by Coordinator.mu.
type group struct {
	*Coordinator
	name       Name
	members    []*member // the leader first
	state      state
	generation int32
	protocol   string

	// A rebalance begins no generation before earliest. Each of its two states ends at deadline, without
	// the members that have not sent their request.
	earliest, deadline time.Time
	timer              *time.Timer // calls advance
}

func (g *group) withInstance(id *string) *member {
	for _, m := range g.members {
		if id != nil && m.instanceID != nil && *m.instanceID == *id {
			return m
		}
	}
	return nil
}

// find returns the sender of a request.
func (g *group) find(from Member) (*member, *kerr.Error) {
	switch static := g.withInstance(from.InstanceID); {
	case static == nil && from.InstanceID != nil:
		return nil, kerr.UnknownMemberID
	case static != nil && static.id != from.ID:
		return nil, kerr.FencedInstanceID
	}
	i := slices.IndexFunc(g.members, func(m *member) bool { return m.id == from.ID })
	if i < 0 {
		return nil, kerr.UnknownMemberID
	}
	return g.members[i], nil
}

// accepts reports whether a member has a protocol in common with all members but the one it replaces.
func (g *group) accepts(m, replaced *member) bool {
	for _, p := range m.protocols {
		lacks := func(other *member) bool {
			_, offers := other.metadata(p.Name)
			return other != replaced && (!offers || other.protocolType != m.protocolType)
		}
		if !slices.ContainsFunc(g.members, lacks) {
			return true
		}
	}
	return false
}

// electProtocol returns the common protocol that most members prefer. The earlier members win a
// tie.
func (g *group) electProtocol() (elected string) {
	offers := map[string]int{}
	for _, p := range g.members[0].protocols {
		offers[p.Name] = 0
		for _, m := range g.members {
			if _, ok := m.metadata(p.Name); ok {
				offers[p.Name]++
			}
		}
	}

	votes := map[string]int{}
	isCommon := func(p kmsg.JoinGroupRequestProtocol) bool { return offers[p.Name] == len(g.members) }
	for _, m := range g.members {
		name := m.protocols[slices.IndexFunc(m.protocols, isCommon)].Name // each was accepted with one
		votes[name]++
		if votes[name] > votes[elected] {
			elected = name
		}
	}
	return elected
}

// add adds a member, and begins a rebalance.
func (g *group) add(m *member) {
	if len(g.members) == 0 {
		g.earliest = time.Now().Add(g.initialDelay)
	}
	g.members = append(g.members, m)
	g.memory.Add(g.name.User, m.size())
	g.rebalance()
}

// replace handles a member that has joined again, or a static one that has restarted with a new id.
func (g *group) replace(before, m *member) {
	m.assignment = before.assignment
	g.memory.Add(g.name.User, m.size()-before.size())
	g.members[slices.Index(g.members, before)] = m

	hasRestarted, isLeader := m.id != before.id, m == g.members[0]
	refusal := kerr.RebalanceInProgress // the member has given up its earlier request
	if hasRestarted {
		refusal = kerr.FencedInstanceID
	}
	before.joining.deliver(response[Joined]{Joined{MemberID: before.id}, refusal})
	before.syncing.refuse(refusal)

	var keepsGeneration bool
	switch {
	case hasRestarted: // during a rebalance, the leader may be assigning partitions to the old id
		keepsGeneration = g.state == stable && g.electProtocol() == g.protocol
	case isLeader: // the leader of a stable group joins because the partitions have changed
		keepsGeneration = g.state == completing && m.hasProtocolsOf(before)
	default:
		keepsGeneration = g.state != preparing && m.hasProtocolsOf(before)
	}
	if !keepsGeneration {
		g.rebalance()
		return
	}

	// A restarted leader must not assign the partitions again. An older client is told that it is
	// none.
	joined := g.resultFor(m)
	joined.SkipAssignment = hasRestarted && isLeader
	if joined.SkipAssignment && !m.canSkipAssignment {
		joined.LeaderID, joined.Members = before.id, nil
	}
	m.joining.fulfill(joined)
	m.renew()
}

// remove removes a member, and begins a rebalance.
func (g *group) remove(m *member) {
	m.joining.refuse(kerr.UnknownMemberID)
	m.syncing.refuse(kerr.UnknownMemberID)
	g.members = slices.DeleteFunc(g.members, func(other *member) bool { return other == m })
	g.memory.Add(g.name.User, -m.size())
	g.rebalance()
}

// rebalance makes all members join again, unless they are doing so.
func (g *group) rebalance() {
	if g.state == preparing {
		return
	}
	for _, m := range g.members {
		if m.syncing != nil {
			m.syncing.refuse(kerr.RebalanceInProgress)
			m.renew()
		}
	}
	g.enter(preparing)
}

func (g *group) enter(s state) {
	var timeout time.Duration
	for _, m := range g.members {
		timeout = max(timeout, m.rebalanceTimeout)
	}
	g.state, g.deadline = s, time.Now().Add(timeout)
}

// assign stores the leader's assignments, which ends the rebalance.
func (g *group) assign(assignments []kmsg.SyncGroupRequestGroupAssignment) *kerr.Error {
	byMember := map[string][]byte{}
	for _, a := range assignments {
		byMember[a.MemberID] = a.MemberAssignment
	}

	var size int64
	for _, m := range g.members {
		size += int64(len(byMember[m.id]) - len(m.assignment))
	}
	if !g.memory.Allows(g.name.User, size) {
		return kerr.GroupMaxSizeReached
	}

	for _, m := range g.members {
		m.assignment = bytes.Clone(byMember[m.id])
	}
	g.memory.Add(g.name.User, size)
	g.state = stable
	return nil
}

// advance does what is due, and sets the timer for what is due next. It follows every change.
func (g *group) advance() {
	now := time.Now()
	g.removeLate(now)
	if len(g.members) == 0 {
		if g.timer != nil {
			g.timer.Stop()
		}
		delete(g.groups, g.name)
		return
	}

	allJoined := !slices.ContainsFunc(g.members, func(m *member) bool { return m.joining == nil })
	isDue := allJoined || !now.Before(g.deadline)
	if g.state == preparing && isDue && !now.Before(g.earliest) {
		g.beginGeneration()
	}
	for _, m := range g.members {
		if g.state == stable && m.syncing != nil {
			m.syncing.fulfill(Synced{m.protocolType, g.protocol, m.assignment})
			m.renew()
		}
	}
	g.setTimer(now)
}

// removeLate removes the members whose session has expired, or that a rebalance no longer waits for.
func (g *group) removeLate(now time.Time) {
	overdue := g.state != stable && !now.Before(g.deadline)

	var late []*member
	for _, m := range g.members {
		// A static member keeps its partitions for its whole session, also if it misses a rebalance.
		isExcused := m.instanceID != nil && g.state == preparing
		isLate := (overdue && !isExcused) || !now.Before(m.expires)
		if isLate && !m.isWaiting() {
			late = append(late, m)
		}
	}
	for _, m := range late {
		g.remove(m)
	}
}

// beginGeneration answers the JoinGroup requests. If there is none, the rebalance waits again.
func (g *group) beginGeneration() {
	leader := slices.IndexFunc(g.members, (*member).isWaiting)
	if leader < 0 {
		g.enter(preparing)
		return
	}

	g.members[0], g.members[leader] = g.members[leader], g.members[0]
	g.generation++
	g.protocol = g.electProtocol()
	g.enter(completing)
	for _, m := range g.members {
		if m.isWaiting() {
			m.joining.fulfill(g.resultFor(m))
			m.renew()
		}
	}
}

// resultFor describes the current generation to a member.
func (g *group) resultFor(m *member) Joined {
	leader := g.members[0]
	joined := Joined{Generation: g.generation, ProtocolType: m.protocolType, Protocol: g.protocol, MemberID: m.id, LeaderID: leader.id}
	if m != leader {
		return joined
	}

	for _, one := range g.members {
		metadata, _ := one.metadata(g.protocol)
		joined.Members = append(joined.Members, kmsg.JoinGroupResponseMember{MemberID: one.id, InstanceID: one.instanceID, ProtocolMetadata: metadata})
	}
	return joined
}

// setTimer may set a time that is too early, because heartbeats extend sessions without it.
func (g *group) setTimer(now time.Time) {
	next := now.Add(maxSessionTimeout)
	consider := func(t time.Time) {
		if t.Before(next) {
			next = t
		}
	}
	if g.state == preparing && now.Before(g.earliest) {
		consider(g.earliest)
	}
	for _, m := range g.members {
		if m.isWaiting() {
			continue
		}
		consider(m.expires)
		if g.state != stable && now.Before(g.deadline) {
			consider(g.deadline)
		}
	}

	if g.timer != nil {
		g.timer.Reset(next.Sub(now))
		return
	}
	g.timer = time.AfterFunc(next.Sub(now), func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.groups[g.name] == g {
			g.advance()
		}
	})
}
