package segments

import "github.com/tierfs/tierfs/internal/base/sys"

// Ping acquires and releases, one at a time, every lock of the volume and its components that
// guards only memory. The daemon's liveness probe calls it: if Ping does not return, the volume is
// deadlocked.
//
// Ping skips the locks that are held across I/O. The supervisor kills a daemon whose probe blocks,
// and a restart does not help against a slow disk or an unreachable store. TestPing finds every
// mutex that is reachable from a Volume, and lists the skipped locks with their reasons.
func (v *Volume) Ping() {
	sys.PingLocks(v.mu.RLocker(), &v.storeCheck.mu, &v.repairer.mu, &v.scanner.mu, &v.unlinked.mu)
	sys.PingLocks(&v.watches.mu, &v.startFiles.mu)
	v.registry.Ping()
	v.owner.Ping()
	v.cold.Ping()
	v.group.Ping()
	v.membership.roster.Ping()
	v.membership.guest.Ping()
	v.deletions.Ping()
	v.deleted.Ping()
}
