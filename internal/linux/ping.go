package linux

import "sync"

// PingLocks acquires and releases each lock in turn, for a liveness probe. It never holds two locks
// at once, so the caller need not know their order.
func PingLocks(locks ...sync.Locker) {
	for _, l := range locks {
		func() {
			l.Lock()
			defer l.Unlock()
		}()
	}
}
