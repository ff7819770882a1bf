package fs

import (
	"strings"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
)

const (
	// leaseDuration is how long the kernel may cache attributes under a lease.
	leaseDuration = time.Second
	// maxLeases is the number of leases that are tracked, including expired ones. When it is
	// reached, all leases are revoked.
	maxLeases = 1024
)

// attrLeases tracks the exception to the rule in remote_write.go that the kernel never caches the
// attributes of a remote file that is open for writing. Kafka asks for a segment's size twice
// before each sendfile(2), and a request for each call would cost a consumer a fifth of its
// throughput. The kernel may therefore cache the attributes when no write(2) can follow: see
// [volume.File.OnlySentBy].
//
// Every request that could lead to a write revokes the lease before it is answered. forceGetAttr
// does that for an open for writing and for a SETATTR, and segmentRemoved for the removal of a
// segment.
type attrLeases struct {
	mu    sync.Mutex          // held during a revocation, so that no request is answered before it ends
	nodes map[uint64]struct{} // guarded by mu; numbers of the inodes that may have a lease
}

// lease reports whether the kernel may cache the attributes of a remote file that thread tid has
// requested.
func (f *fileSystem) lease(n *node, tid uint32) bool {
	if f.notify == nil || !f.writeback.mustRehydrate(n) || f.writeback.full() || f.watchesStat(n) {
		return false
	}
	// Record the lease before deciding whether to grant it. If it is revoked in between, the kernel
	// ignores the attributes in the reply.
	l := &f.leases
	l.mu.Lock()
	if l.nodes == nil || len(l.nodes) >= maxLeases {
		l.revoke(f.notify.kernel)
	}
	l.nodes[n.id] = struct{}{}
	l.mu.Unlock()
	return n.file.OnlySentBy(tid)
}

// segmentRemoved revokes all leases if the removed or renamed name belongs to a segment, because
// the previous segment may now be the active segment.
func (f *fileSystem) segmentRemoved(name string) {
	if f.notify == nil || !strings.HasSuffix(name, bucket.LogSuffix) {
		return
	}
	f.leases.mu.Lock()
	defer f.leases.mu.Unlock()
	f.leases.revoke(f.notify.kernel)
}

// revoke invalidates all attributes that the kernel has cached under a lease. The caller must hold
// mu.
func (l *attrLeases) revoke(k kernel) {
	for id := range l.nodes {
		k.InodeNotify(id, attrsOnly, 0) // an error means that the kernel has forgotten the inode
	}
	l.nodes = map[uint64]struct{}{}
}
