package share

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Guest keeps a volume a member of the groups, other than its own, in which it has references. It
// announces no partition there, so the group's volumes never leave an upload to it, and it deletes
// no member object but its own. The zero value is ready to use, and the methods may be called in
// parallel.
type Guest struct {
	mu     sync.Mutex
	joined map[string]time.Time // when the member object was last written, by [GroupDir]
}

// Join writes the volume's member object in a group, unless it has done so recently.
func (m *Guest) Join(ctx context.Context, g *Group, dir string) error {
	now := g.time()
	m.mu.Lock()
	last, ok := m.joined[dir]
	m.mu.Unlock()
	if ok && now.Sub(last) < AnnounceInterval/2 {
		return nil
	}
	body, _ := json.Marshal(announcement{Volume: g.Volume, Partitions: []string{}}) // cannot fail
	if _, err := g.Store.Put(ctx, MemberKey(dir, g.Volume), objstore.BytesBody(body), objstore.PutOptions{}); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.joined == nil {
		m.joined = map[string]time.Time{}
	}
	m.joined[dir] = now
	return nil
}

// Update renews the membership in the given groups, and leaves the others that were joined. It must
// be called once per [AnnounceInterval].
func (m *Guest) Update(ctx context.Context, g *Group, dirs []string) (err error) {
	for _, dir := range dirs {
		err = errors.Join(err, m.Join(ctx, g, dir))
	}
	for _, dir := range m.Groups() {
		if slices.Contains(dirs, dir) {
			continue
		}
		if failed := g.Store.Delete(ctx, MemberKey(dir, g.Volume)); failed != nil {
			err = errors.Join(err, failed)
			continue
		}
		m.mu.Lock()
		delete(m.joined, dir)
		m.mu.Unlock()
	}
	return err
}

// Groups returns the groups that this process has joined and not left.
func (m *Guest) Groups() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.joined))
}

// isGuestAt reports whether an upload is in a group other than the one that the volume announces
// itself to. Being alone in its own group says nothing about the members of that one.
func (g *Group) isGuestAt(s bucket.Stem) bool {
	dir := bucket.SharedDirOf(string(s))
	g.mu.Lock()
	defer g.mu.Unlock()
	return dir != "" && g.dir != "" && dir != g.dir
}

// Ping acquires and releases the guest's lock, for the liveness probe.
func (m *Guest) Ping() { linux.PingLocks(&m.mu) }
