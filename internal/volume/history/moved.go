package history

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
)

// firstCheck is the time from a removal to the first search for the partition on other volumes. By
// then each running volume has written a heartbeat. The searches continue at doubling intervals,
// because each one reads the manifests of all volumes.
const firstCheck = bucket.HeartbeatTimeout

// minCheckInterval is the least time between two searches, so that many removals share one.
const minCheckInterval = 5 * time.Minute

// maxCheckInterval is the longest time between two searches for a replica that is known to have moved. Its
// uploads can have records that Kafka has removed since, so the wait counts toward the deadline for erasure.
const maxCheckInterval = 4 * firstCheck

// settled reports whether a manifest is of a replica that has moved, and keeps no upload. Such a
// manifest remains until its period is over, because it marks the volume's older manifests and its
// tail as outdated.
func settled(m *bucket.FinalManifest) bool { return m.Moved && len(m.Manifest.Records) == 0 }

// mayHaveMoved reports whether a search of the catalog can change a manifest.
func mayHaveMoved(m *bucket.FinalManifest) bool { return m.History == nil && !settled(m) }

// nextCheck returns when the catalog has to be searched again, or zero if no manifest needs that.
func (k *Keeper) nextCheck() (next time.Time) {
	for _, e := range k.list() {
		if !mayHaveMoved(e.manifest) {
			continue
		}
		at := e.manifest.Removed.Add(firstCheck)
		if !k.checked.Before(at) {
			age := k.checked.Sub(e.manifest.Removed)
			wait := age
			if e.manifest.Moved {
				wait = min(wait, maxCheckInterval-age%maxCheckInterval)
			}
			at = k.checked.Add(wait)
		}
		if earliest := k.checked.Add(minCheckInterval); at.Before(earliest) {
			at = earliest
		}
		if next.IsZero() || at.Before(next) {
			next = at
		}
	}
	return next
}

// checksDue returns how many searches should have included a removal by some time: one after firstCheck,
// and another whenever its age has doubled, or a moved replica's age has grown by maxCheckInterval. Later
// removals thus add no requests for an earlier one.
func checksDue(m *bucket.FinalManifest, by time.Time) int {
	age := max(by.Sub(m.Removed), 0)
	checks := bits.Len64(uint64(age / firstCheck))
	if m.Moved {
		checks += int(age / maxCheckInterval)
	}
	return checks
}

// findMoved searches the catalog for replicas that have moved, if a search is due. It returns when
// the next one is due.
func (p *pass) findMoved(ctx context.Context) (next time.Time, err error) {
	began := p.opt.Clock.Earliest()
	next = p.nextCheck()
	if next.IsZero() {
		p.removals.Clear()
		return next, nil
	}
	if began.Before(next) {
		return next, nil
	}

	now, err := objstore.Clock(ctx, p.opt.Store, p.opt.Prefix)
	if err != nil {
		return next, fmt.Errorf("read the store's clock: %w", err)
	}
	due := slices.DeleteFunc(p.list(), func(e *entry) bool {
		return !mayHaveMoved(e.manifest) || checksDue(e.manifest, began) <= checksDue(e.manifest, p.checked)
	})
	c, err := catalog.Open(ctx, catalog.Options{
		Store: p.opt.Store, Prefix: p.opt.Prefix, SharePrefix: p.opt.SharePrefix,
		Now: now, Scope: scopeOf(due), Removals: &p.removals,
	})
	if errors.Is(err, codec.ErrKey) { // a retry would not help, and the uploads stay for their period
		p.opt.Log.Warn("cannot tell whether removed partitions have only moved; their objects are kept", "err", err)
		p.checked = began
		return p.nextCheck(), nil
	} else if err != nil {
		return next, err
	}
	own := c.Volume(p.opt.Volume.Identity().Name)
	if own == nil {
		due = nil
	}
	err = each(due, func(e *entry) error {
		moved, uploaded, err := c.Continued(ctx, own, e.manifest, p.needsHistory(e.manifest))
		if err != nil || !moved {
			return err
		}
		return p.markMoved(ctx, e, uploaded)
	})
	if err != nil {
		return next, err
	}
	p.checked = began
	return p.nextCheck(), nil
}

func scopeOf(entries []*entry) catalog.Scope {
	var names []string
	for _, e := range entries {
		names = append(names, e.manifest.Manifest.Path)
	}
	return catalog.OfPartitions(names...)
}

// needsHistory reports whether backup.history must still have the records that Kafka removed soon after a
// replica had moved. The new replica may have deleted them before it could upload them.
func (k *Keeper) needsHistory(m *bucket.FinalManifest) bool {
	if k.opt.Period == 0 && k.opt.History == nil { // the backup is off, so the history's length is unknown
		return true
	}

	topic := catalog.TopicOf(m.Manifest.Path)
	return k.KeepsHistory(topic) && k.opt.Clock.Earliest().Sub(m.Removed) < firstCheck+k.opt.History(topic)
}

// markMoved records that a replica has moved, and releases its uploads if the remaining replicas
// have stored all of their offsets. It releases all uploads or none, because the replicas' segment
// boundaries may differ, and a part of the chain would then connect to nothing.
func (p *pass) markMoved(ctx context.Context, e *entry, uploaded uint64) error {
	m := *e.manifest
	markers := m.Manifest.Records
	covered := len(markers) == 0 || markers[len(markers)-1].End < uploaded
	if m.Moved && !covered {
		return nil
	}
	m.Moved = true
	if covered {
		if err := p.tombstoneUntracked(&m.Manifest); err != nil {
			return err
		}
		m.Manifest.Records = nil
		m.Manifest.Registry = nil
		m.Manifest.Empty = nil
		m.Manifest.Next = m.LogStart
	}
	if err := p.rewrite(ctx, e, &m); err != nil {
		return err
	}
	if covered {
		p.opt.Log.Info("a removed partition has only moved, and the other replicas have uploaded it; its objects are no longer kept", "partition", m.Manifest.Path)
	}
	return nil
}
