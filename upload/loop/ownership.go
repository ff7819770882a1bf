package loop

import (
	"context"
	"errors"
	"time"

	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/metrics/alert"
)

const (
	// OwnerTimeout limits the requests of one claim, heartbeat or announcement.
	OwnerTimeout = 30 * time.Second
	// A mount that is not the owner checks again after disownedMin, and then doubles the interval
	// up to DisownedMax. The result can change, for example if the store is mounted late or the
	// original volume turns out to be gone.
	disownedMin = 5 * time.Second
	DisownedMax = time.Minute
)

// KeepOwnership claims the volume, writes heartbeats while this mount owns it, and retries the
// claim while this mount does not.
func (g *Gate) KeepOwnership(ctx context.Context) {
	for n := 0; ; n++ {
		// uploads wait for the claim
		try, cancel := context.WithTimeout(objstore.WithPriority(ctx, objstore.DiskPressure), OwnerTimeout)
		err := g.volume.Owner.Heartbeat(try)
		cancel()
		if ctx.Err() != nil {
			return
		}
		delay := Backoff(n, g.backoffMax)
		switch {
		case err == nil:
			g.becameOwner()
			n = -1
			delay = ownership.HeartbeatInterval
		case errors.Is(err, ownership.ErrNotOwner):
			g.notTheOwner(err)
			delay = clock.Backoff(disownedMin, DisownedMax, n)
		case g.volume.Owner.Err() != nil:
			g.checkFailed(err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(delay):
		case <-g.disowned:
			n = -1
		}
	}
}

// becameOwner lets uploads, evictions and deletions start or resume.
func (g *Gate) becameOwner() {
	g.mu.Lock()
	changed := g.refused || !g.wasOwner
	regained := g.refused
	g.unknownSince = time.Time{}
	g.ownerErr = nil
	g.refused = false
	g.wasOwner = true
	g.mu.Unlock()
	alert.Clear(g.log, "owner check")
	if regained {
		g.log.Info("this mount now owns the volume; uploads, evictions and deletions resume")
	}
	if changed {
		g.WakeAll()
	}
}

// checkFailed records that the ownership check has failed, and logs the first failure.
func (g *Gate) checkFailed(err error) {
	g.mu.Lock()
	first := g.unknownSince.IsZero()
	if first {
		g.unknownSince = time.Now()
	}
	g.ownerErr = err
	g.mu.Unlock()
	g.Changed.Fire()

	message := "cannot check the volume's owner in the store; uploads, evictions and deletions are on hold"
	if g.volume.Owner.MayDelete() {
		message = "cannot claim the volume in a full store; uploads and evictions are on hold, and deletions continue"
		g.Deletions.Wake()
	}
	if first {
		g.log.Warn(message, "err", err, alert.Ongoing("owner check"))
	}
}

// notTheOwner records that this mount does not own the volume, and logs that the first time.
func (g *Gate) notTheOwner(err error) {
	g.mu.Lock()
	first := !g.refused
	g.unknownSince = time.Time{}
	g.ownerErr = nil
	g.refused = true
	g.mu.Unlock()
	if first {
		g.log.Error("this mount is not the volume's owner: nothing is uploaded, evicted or deleted; reads continue", "err", err)
	}
	g.Changed.Fire()
}

// LearnedNotOwner is notTheOwner for the other loops. It also makes KeepOwnership check again soon.
func (g *Gate) LearnedNotOwner(err error) {
	g.notTheOwner(err)
	g.disowned.Wake()
}

// TakeOwnership makes this mount the volume's owner; see [ownership.Manager.Take].
func (g *Gate) TakeOwnership(ctx context.Context, lost bool) error {
	ctx, cancel := context.WithTimeout(objstore.WithPriority(ctx, objstore.DiskPressure), OwnerTimeout)
	defer cancel()
	err := g.volume.Owner.Take(ctx, lost)
	if err == nil {
		g.becameOwner()
	}
	return err
}

// OwnerUnknown returns since when the ownership check has been failing, and its last error. err is nil
// while the check works.
func (g *Gate) OwnerUnknown() (since time.Time, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.unknownSince, g.ownerErr
}
