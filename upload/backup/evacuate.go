package backup

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
)

const (
	// evacuationDelay is how long residue may outlast its history before its pack is emptied. Meanwhile merges
	// and uploads replace further pieces. The deadline of two hours also has to cover [GracePeriod].
	evacuationDelay = GracePeriod / 3
	// maxEvacuated is the number of pieces in one batch. Each may keep a segment open.
	maxEvacuated = 2000
	// parallelDownloads is the number of concurrent requests for the pieces that only the store has.
	parallelDownloads = 32
)

// evacuee is a current piece in a pack whose residue must be erased.
type evacuee struct {
	tail.Piece
	rep    *replica
	period time.Duration // of its topic's history
	data   []byte        // nil unless it is downloaded
}

// evacuate moves all pieces out of the packs whose residue has outlasted its history, so that those packs become
// unused. Unlike a merge, it does not wait for the end of a backlog.
func (r *round) evacuate(ctx context.Context) error {
	ctx = diskpacer.As(ctx, diskpacer.Merge)
	stop := time.Now().Add(max(time.Until(r.due), r.opt.Interval/4) / 2) // leaves time for the PUTs
	var failed error
	for rest := r.evacuees(); len(rest) > 0 && time.Now().Before(stop) && ctx.Err() == nil; {
		if err := r.confirmOwner(ctx); err != nil {
			return err
		}
		n := r.batchSize(rest)
		failed = cmp.Or(failed, r.evacuateBatch(ctx, rest[:n], stop))
		rest = rest[n:]
		r.state.trackResidue(r.date) // before the next round can drop one of the new pieces
	}
	if failed != nil {
		return fmt.Errorf("rewrite the packs that have removed records: %w", failed)
	}
	return nil
}

// evacuees returns the pieces that have to move, those of the most urgent packs first.
func (r *round) evacuees() (all []evacuee) {
	periods := map[string]time.Duration{tail.AnyTopic: 0}
	periodOf := func(topic string) time.Duration {
		if _, known := periods[topic]; !known {
			periods[topic] = r.topicPeriod(topic)
		}
		return periods[topic]
	}
	shortest := time.Duration(math.MaxInt64)
	for topic := range r.state.ledger.inherited {
		shortest = min(shortest, periodOf(topic))
	}

	ends := map[tail.PackID]time.Time{} // when the first history of a pack's residue ends
	for id, p := range r.state.packs {
		if !p.inherited.IsZero() {
			ends[id] = p.inherited.Add(shortest)
		}
		for topic, since := range p.topics {
			ends[id] = earlier(ends[id], since.Add(periodOf(topic)))
		}
	}

	for _, rep := range r.state.entries() {
		for _, p := range rep.Pieces {
			if end, has := ends[p.Pack]; has && r.date.Sub(end) >= evacuationDelay {
				all = append(all, evacuee{Piece: p, rep: rep, period: periodOf(catalog.TopicOf(rep.Name))})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b evacuee) int { return ends[a.Pack].Compare(ends[b.Pack]) })
	return all
}

func (e evacuee) isLocal() bool { return e.rep.log != nil && e.rep.isLocal(e.Piece) }

// batchSize returns how many of the first pieces are moved together.
func (r *round) batchSize(all []evacuee) (n int) {
	var size, inMemory int64
	for ; n < min(len(all), maxEvacuated) && size < r.roundSize() && inMemory < maxMoved; n++ {
		size += all[n].Size
		if !all[n].isLocal() {
			inMemory += all[n].Size
		}
	}
	return n
}

// evacuateBatch writes pieces to new packs. Topics with different histories get different packs, so that a
// short history does not move the pieces of all other topics again and again. After an error a piece stays.
func (r *round) evacuateBatch(ctx context.Context, batch []evacuee, stop time.Time) error {
	batch = slices.Clone(batch) // the downloads are released with it
	slices.SortStableFunc(batch, func(a, b evacuee) int { return cmp.Compare(a.period, b.period) })
	failed := r.download(ctx, batch, stop)
	p := r.newPacker(r.packSize(), math.MaxInt64)
	defer p.close()
	p.due = stop

	var inMemory int64 // of the local pieces that had to be downloaded
	var period time.Duration
	for i, e := range batch {
		exhausted := i > 0 && (time.Now().After(stop) || inMemory >= maxMoved)
		if e.data == nil && (exhausted || !e.isLocal()) {
			continue
		}
		if !p.pack.Empty() && (e.period != period || p.pack.Size() >= p.packLimit) {
			p.nextPack(ctx)
		}
		period = e.period

		switch {
		case e.data != nil:
			p.addCopy(e.rep, e.Piece, e.data)
		case !p.rewrite(ctx, rewrite{e.rep, span{e.From, e.Next}, e.Size, e.Level}):
			inMemory += e.Size
			failed = cmp.Or(failed, p.copyPiece(ctx, e.rep, e.Piece))
		}
	}
	_, err := p.store(ctx)
	return cmp.Or(err, failed)
}

// download reads the pieces that only the store has, until stop. It continues after an error.
func (r *round) download(ctx context.Context, batch []evacuee, stop time.Time) error {
	var g errgroup.Group
	g.SetLimit(parallelDownloads)
	for i := range batch {
		e := &batch[i]
		if e.isLocal() || (i > 0 && time.Now().After(stop)) {
			continue
		}
		g.Go(func() (err error) {
			e.data, err = r.state.at.ReadPiece(ctx, r.opt.Store, r.state.stored, e.Piece)
			return err
		})
	}
	return g.Wait()
}

// copyPiece adds a piece of the stored index to the packer, and keeps its records in memory.
func (p *packer) copyPiece(ctx context.Context, rep *replica, piece tail.Piece) error {
	data, err := p.state.at.ReadPiece(ctx, p.opt.Store, p.state.stored, piece)
	if err == nil {
		p.addCopy(rep, piece, data)
	}
	return err
}

func (p *packer) addCopy(rep *replica, piece tail.Piece, data []byte) {
	p.pack.Write(data)
	copied := p.pack.EndPiece(piece, bytes.NewReader(data), 0)
	p.keep(stretch{rep: rep, pieces: []tail.Piece{copied}, ends: []pieceEnd{{}}, copied: true})
}
