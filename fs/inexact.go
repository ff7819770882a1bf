package fs

import (
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// After a takeover, the lookup count of an inode may be too high, but never too low. The dead
// daemon may have received a FORGET that the session table does not reflect, and a replayed LOOKUP
// counts twice. Such a node is called inexact. When the kernel forgets the inode, part of the count
// would remain, and the node and its descriptor would leak. tierfs therefore probes the kernel with
// a notification that invalidates the inode's attributes. The notification fails with ENOENT if the
// kernel does not know the inode, and is harmless otherwise.
//
//   - After a takeover, every node is probed once.
//   - A node is probed again after each FORGET that leaves it inexact with a positive count. That
//     is sufficient, because the kernel sends a FORGET whenever it drops an inode.
//   - A node is dropped if the probe returns ENOENT, the node has no open handle, and it was not
//     looked up between lookupSettleTime before the probe and the end of the probe.
//
// The last condition covers replies that the kernel has not processed yet. The kernel has no inode
// until the thread that sent the LOOKUP has consumed the reply. That thread waits only for a CPU,
// so lookupSettleTime is long enough. If it were not, the kernel would use a dropped number, get
// ESTALE, and look the name up again. A FORGET in flight is harmless, because numbers are never
// reused and a FORGET of an unknown number is ignored.
const (
	// lookupSettleTime is longer than the kernel needs to process the reply to a LOOKUP.
	lookupSettleTime = 10 * time.Second
	probeInterval    = time.Millisecond // time between two probes
)

// probeInexact probes the inexact nodes every lookupSettleTime until quit is closed. query
// invalidates a node's attributes in the kernel. It is called with no lock held, and never from a
// request handler.
func (t *inodeTable) probeInexact(quit <-chan struct{}, query func(node uint64) fuse.Status) {
	rounds := time.NewTicker(lookupSettleTime)
	defer rounds.Stop()
	ticker := time.NewTicker(probeInterval)
	defer ticker.Stop()
	for {
		select {
		case <-quit:
			return
		case <-rounds.C:
		}
		for _, n := range t.dueForProbe(time.Now()) {
			select {
			case <-quit:
				return
			case <-ticker.C:
			}
			t.probe(n, time.Now(), query)
		}
	}
}

// dueForProbe returns the nodes that should be probed now.
func (t *inodeTable) dueForProbe(now time.Time) []*node {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.toProbe == 0 {
		return nil
	}
	var out []*node
	for n := range t.byID.All() {
		if n.toProbe && t.lookupsSettled(n, now) {
			out = append(out, n)
		}
	}
	return out
}

// lookupsSettled reports whether the kernel has processed every reply that contained this node. The
// caller must hold inodeTable.mu.
func (t *inodeTable) lookupsSettled(n *node, now time.Time) bool {
	return n.settledAt == 0 || now.Sub(t.created) >= n.settledAt
}

// setToProbe sets whether a node needs a probe. The caller must hold mu.
func (t *inodeTable) setToProbe(n *node, needed bool) {
	if n.toProbe {
		t.toProbe--
	}
	if needed {
		t.toProbe++
	}
	n.toProbe = needed
}

// probe asks the kernel whether it knows a node, and drops the node if not.
func (t *inodeTable) probe(n *node, now time.Time, query func(node uint64) fuse.Status) {
	t.mu.Lock()
	settledAt := n.settledAt
	ok := t.lookupsSettled(n, now) && t.byID.Get(n.id) == n
	t.mu.Unlock()
	if !ok {
		return
	}
	unknown := false
	switch code := query(n.id); {
	case code.Ok():
	case code == fuse.ENOENT:
		unknown = true
	default:
		return // the mount is ending
	}
	t.mu.Lock()
	same := n.settledAt == settledAt && t.byID.Get(n.id) == n
	dropped := false
	if same && !unknown {
		t.setToProbe(n, false) // until its next FORGET
	}
	if same && unknown && n.opens == 0 {
		n.lookups = 0
		t.sessionTable.SetLookups(n.slot, 0)
		dropped = t.dropUnused(n)
	}
	t.mu.Unlock()
	if dropped {
		t.release(n)
	}
}
