package loggap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/metrics/alert"
)

// Files in the root of a Kafka log directory.
const (
	cleanShutdownFile = ".kafka_cleanshutdown"
	recoveryPointFile = "recovery-point-offset-checkpoint"
	logStartFile      = "log-start-offset-checkpoint"
	cleanerFile       = "cleaner-offset-checkpoint"
)

// Options are the arguments of [Repair].
type Options struct {
	Root   int         // descriptor of the backing directory
	Layout layout.Kind // empty if it is to be detected; only Kafka's logs are inspected
	Log    *slog.Logger

	moved func() error // if set, called after each move; tests simulate a crash with it
}

// Repair repairs the gaps in a backing directory that is about to be mounted, and logs each one. It
// fails with [backing.ErrServed] if the directory is mounted already. After any other error the
// broker must not start. The next call completes a repair that failed or was interrupted.
func Repair(ctx context.Context, o Options) error {
	clean, errClean := linux.Exists(o.Root, cleanShutdownFile)
	used, errUsed := linux.Exists(o.Root, recoveryPointFile)
	if err := cmp.Or(errClean, errUsed); err != nil || clean || !used {
		return err
	}
	broker, err := backing.BrokerOf(o.Root, o.Layout, 0)
	if err != nil || broker == nil || broker.Kind() != layout.Kafka {
		return err
	}
	lock, err := backing.Lock(o.Root)
	if errors.Is(err, fs.ErrNotExist) { // no mount has died here
		return nil
	} else if err != nil {
		return err
	}
	defer unix.Close(lock)
	entries, err := linux.Entries(o.Root)
	if err != nil {
		return err
	}
	r := repairer{Options: o, broker: broker}
	r.recovery, r.logStart, r.cleaned = r.checkpoint(recoveryPointFile), r.checkpoint(logStartFile), r.checkpoint(cleanerFile)
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		if err := r.repair(ctx, e.Name()); err != nil {
			return err
		}
	}
	return nil
}

type repairer struct {
	Options
	broker                      *layout.Broker
	recovery, logStart, cleaned map[layout.Partition]uint64
}

// checkpoint returns no offsets for a file that is missing or damaged. Kafka treats it the same way.
func (r *repairer) checkpoint(name string) map[layout.Partition]uint64 {
	b, err := backing.ReadCheckpoint(r.Root, name)
	if err != nil {
		return nil
	}
	offsets, _ := layout.ParseCheckpoint(b)
	return offsets
}

// repair repairs the first gap of the partition in the directory name, if it has one.
func (r *repairer) repair(ctx context.Context, name string) error {
	id, why := r.broker.Classify(name)
	if why != "" && why != layout.InternalTopic {
		return nil
	}
	var g *gap
	p, err := openPartition(r.Root, name)
	if err == nil {
		defer unix.Close(p.dir)
		g, err = r.firstGap(ctx, p, id, why == layout.InternalTopic)
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil: // Kafka's recovery reads the same files, and reports the error too
		r.Log.Error("cannot check the partition for an offset gap", "partition", name, "err", err, alert.Event())
		return nil
	case g == nil:
		return nil
	}
	aside, err := r.setAside(p, *g)
	if linux.NoSpace(err) {
		err = fmt.Errorf("%w; free some space, for example by removing %s/%s, and mount again", err, backing.StateDir, backing.ReserveDir)
	}
	if err != nil {
		return fmt.Errorf("%s is missing the offsets %s, and the segments after the gap cannot be set aside: %w", name, g, err)
	}
	r.Log.Error("a crash left an offset gap; the log now ends at the gap, and a follower fetches the rest from the leader. "+
		"If no other replica has the later records, their only copy is in the set-aside directory",
		"partition", name, "missing", g.String(), "set_aside", path.Join(name, aside))
	return nil
}

// firstGap returns the first gap that lost writes have left in the partition, or nil.
func (r *repairer) firstGap(ctx context.Context, p *partition, id layout.Partition, internal bool) (*gap, error) {
	recoveryPoint, listed := r.recovery[id]
	cleanedUpTo, cleaned := r.cleaned[id]
	warned := false
	for _, s := range p.rolledAbove(max(recoveryPoint, r.logStart[id], cleanedUpTo)) {
		g, err := inspect(ctx, p.dir, s)
		switch {
		case err != nil:
			return nil, fmt.Errorf("%s: %w", backing.SegmentName(s.base), err)
		case g == nil:
		case g.lost:
			return g, nil
		// Without a recovery point, the segment may be years old.
		case listed && g.end >= recoveryPoint && !g.sparse && !cleaned && !internal && !p.compacted(r.broker):
			return g, nil
		case !warned:
			warned = true
			r.Log.Warn("an unflushed segment is followed by an offset gap that compaction may have made; the gap is left alone. "+
				"If the topic was never compacted, compare this replica with the leader",
				"partition", p.name, "missing", g.String(), alert.Event())
		}
	}
	return nil, nil
}
