package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/objstore"
)

const (
	// concurrentPacks is the number of packs that are checked at once. A deep check has one piece of
	// each in memory.
	concurrentPacks = 4
	// indexDelay is how long a backup may have packs without an index, which it stores after them.
	indexDelay = 15 * time.Minute

	backupPath   = backing.StateDir + "/" + backing.TailsFile
	backupRemedy = "restore the object; or delete it if it exists, and mount or run `tierfs reload --restart`: " +
		"the backup then uploads the records that are still local again"
)

// locateBackup returns where the volume stores its tails, or nil if it has none.
func (c *checker) locateBackup(s *backing.State) *tail.Location {
	broker := c.Rules
	if broker == nil || !s.HasTails() || !c.id.Valid() {
		return nil
	}
	store := cmp.Or(c.Location, c.epoch.Location)
	if store == nil {
		return nil
	}
	cluster := broker.Cluster(func(name string) ([]byte, error) { return durable.ReadFile(c.Root, name, maxMetadata) })
	return &tail.Location{Dir: bucket.JoinKey(store.Prefix, c.id.Name), ID: tail.IDOf(c.id.ID, cluster)}
}

// checkBackup checks the volume's tail index, and the packs that it names.
func (c *checker) checkBackup(ctx context.Context, at tail.Location) error {
	d := &directory{path: backing.StateDir}
	defer c.report(d)
	x, err := at.ReadIndex(ctx, c.Store, 0)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return c.checkUnindexed(ctx, d, at)
	case errors.Is(err, tail.ErrNewer):
		d.foundf(BadBackup, backupPath, "use that version of tierfs", "the backup cannot be checked: %v", err)
		return nil
	case objstore.IsObjectFault(err):
		d.foundf(BadBackup, backupPath, backupRemedy, "the backup's index is unusable: %v", err)
		return nil
	case err != nil:
		return err
	}
	d.objects = 1 + int64(len(x.Packs))
	problems, err := c.checkPacks(ctx, at, x)
	if err != nil || len(problems) == 0 {
		return err
	}
	// A running backup may have replaced and deleted packs meanwhile.
	x, err = at.ReadIndex(ctx, c.Store, 0)
	switch {
	case errors.Is(err, objstore.ErrNotFound): // the backup was turned off
		return nil
	case err != nil:
		return err
	}
	packs := packsOf(x)
	for _, id := range slices.Sorted(maps.Keys(problems)) {
		if p, used := packs[id]; used {
			d.foundf(BadBackup, backupPath, backupRemedy, "the backup's pack %s, with records of %s, %s", at.PackKey(id), p.describe(), problems[id])
		}
	}
	return nil
}

// checkUnindexed reports the packs of a backup that has lost its index.
func (c *checker) checkUnindexed(ctx context.Context, d *directory, at tail.Location) error {
	page, err := objstore.NextPage(ctx, c.Store, at.PackPrefix(), "", objstore.ListOptions{})
	if err != nil {
		return fmt.Errorf("list %s: %w", at.PackPrefix(), err)
	}
	if slices.ContainsFunc(page.Objects, func(o objstore.Info) bool { return time.Since(o.Modified) > indexDelay }) {
		d.foundf(BadBackup, backupPath, backupRemedy, "the backup's index %s is not in the store, so its packs are unusable", at.IndexKey())
	}
	return nil
}

// packContent is what an index has in one pack.
type packContent struct {
	pieces     []tail.Piece
	partitions []string
}

func packsOf(x *tail.Index) map[tail.PackID]packContent {
	packs := map[tail.PackID]packContent{}
	for _, p := range x.Entries() {
		for _, piece := range p.Pieces {
			content := packs[piece.Pack]
			packs[piece.Pack] = packContent{append(content.pieces, piece), append(content.partitions, p.Name)}
		}
	}
	return packs
}

// describe names the pack's partitions.
func (p packContent) describe() string {
	names := slices.Compact(slices.Clone(p.partitions))
	if len(names) == 1 {
		return names[0]
	}
	return fmt.Sprintf("%d partitions including %s", len(names), names[0])
}

// checkPacks returns what is wrong with each pack of an index that is not intact.
func (c *checker) checkPacks(ctx context.Context, at tail.Location, x *tail.Index) (map[tail.PackID]string, error) {
	packs := packsOf(x)
	problems := map[tail.PackID]string{}
	listed := bucket.PagerOf(c.Store, at.PackPrefix())
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(concurrentPacks)
	for _, id := range slices.Sorted(maps.Keys(packs)) {
		o, ok, err := listed.Find(ctx, at.PackKey(id))
		if err != nil {
			return nil, cmp.Or(g.Wait(), fmt.Errorf("list %s: %w", listed.Prefix, err))
		}
		if ok && o.Size == x.Packs[id] && !c.Deep {
			continue
		}
		g.Go(func() error {
			problem, err := c.checkPack(ctx, at, x, packs[id].pieces)
			c.mu.Lock()
			defer c.mu.Unlock()
			if problem != "" {
				problems[id] = problem
			}
			return err
		})
	}
	return problems, g.Wait()
}

// checkPack returns what is wrong with the pack of the given pieces, or "".
func (c *checker) checkPack(ctx context.Context, at tail.Location, x *tail.Index, pieces []tail.Piece) (problem string, err error) {
	key := at.PackKey(pieces[0].Pack)
	size := x.Packs[pieces[0].Pack]
	info, err := c.Store.Head(ctx, key)
	if err == nil && info.Size != size {
		return fmt.Sprintf("has %d bytes; it should have %d", info.Size, size), nil
	}
	for i := 0; c.Deep && err == nil && i < len(pieces); i++ {
		_, err = at.ReadPiece(ctx, c.Store, x, pieces[i])
	}
	switch {
	case err == nil:
		return "", nil
	case errors.Is(err, objstore.ErrNotFound):
		return "is not in the store", nil
	case errors.Is(err, objstore.ErrArchived):
		return "is in an archive storage class and cannot be read", nil
	case objstore.IsObjectFault(err):
		return "does not match its checksums", nil
	}
	return "", fmt.Errorf("check %s: %w", key, err)
}
