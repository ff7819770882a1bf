package share

import "github.com/tierfs/tierfs/internal/base/sys"

// Ping acquires and releases the group's lock, for the liveness probe.
func (g *Group) Ping() { sys.PingLocks(&g.mu) }

// Ping acquires and releases the roster's lock, for the liveness probe.
func (r *Roster) Ping() { sys.PingLocks(&r.mu) }

// Ping acquires and releases the guest's lock, for the liveness probe.
func (m *Guest) Ping() { sys.PingLocks(&m.mu) }
