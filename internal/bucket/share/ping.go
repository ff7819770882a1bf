package share

import "github.com/tierfs/tierfs/internal/linux"

// Ping acquires and releases the group's lock, for the liveness probe.
func (g *Group) Ping() { linux.PingLocks(&g.mu) }

// Ping acquires and releases the roster's lock, for the liveness probe.
func (r *Roster) Ping() { linux.PingLocks(&r.mu) }

// Ping acquires and releases the guest's lock, for the liveness probe.
func (m *Guest) Ping() { linux.PingLocks(&m.mu) }
