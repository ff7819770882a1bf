package gc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Run deletes what the plan names, and returns how many of [Plan.SharedSegments] it has deleted.
// It fails with the plan's refusal, with [ErrNeeded] after it has deleted all but the kept segments, and with
// [ErrInUse] if a mount claims a volume meanwhile. All volumes then get their references back.
// After any other error, a new plan continues the work.
func (p *Plan) Run(ctx context.Context) (sharedDeleted int, err error) {
	if p.Refusal != nil {
		return 0, p.Refusal
	}
	for _, key := range p.Foreign {
		p.guard.foreign[key] = true
	}
	deletions := &share.Deletions{OnDeleted: func(upload bucket.Stem) {
		if p.counted[upload] {
			sharedDeleted++
		}
	}}
	if err := p.announce(ctx); err != nil {
		return 0, err
	}
	if err = p.release(ctx, deletions); err == nil {
		err = p.deleteOwn(ctx)
	}
	switch {
	case errors.Is(err, ErrInUse):
		if failed := p.undo(ctx, deletions); failed != nil {
			return sharedDeleted, fmt.Errorf("%w, and not all of its references could be recreated (%w): run `tierfs rehydrate` on its mount immediately", err, failed)
		}
		if p.Earlier { // usually a restart of the current volume, which has lost nothing
			return sharedDeleted, fmt.Errorf("%w; run the command again to continue", err)
		}
		return sharedDeleted, fmt.Errorf("%w; `tierfs check` on its mount lists the objects that are already deleted", err)
	case err != nil:
		return sharedDeleted, fmt.Errorf("%w; run the command again to continue", err)
	case len(p.Kept) > 0:
		return sharedDeleted, fmt.Errorf("%w (%s); remove or rehydrate these volumes, and run the command again",
			ErrNeeded, strings.Join(slices.Sorted(maps.Keys(p.Kept)), ", "))
	case len(p.KeptTails) > 0:
		return sharedDeleted, fmt.Errorf("%w: its backup has the only copy of some records of volume %s; run the command again "+
			"when that volume has uploaded them, or after you have removed it", ErrNeeded, p.KeptTails[0].Replica.Name)
	}
	return sharedDeleted, nil
}

// announce tells the drill that the cluster's topics are about to lose their records on purpose. If the
// credentials do not cover the notice, the run continues, and the drill reports those records.
func (p *Plan) announce(ctx context.Context) error {
	if p.notice == "" {
		return nil
	}

	_, err := p.opt.Store.Put(ctx, p.notice, objstore.BytesBody([]byte("{}")), objstore.PutOptions{})
	if errors.Is(err, objstore.ErrAuth) {
		p.guard.foreign[p.notice] = true // its deletion would be denied too
		return nil
	}
	return err
}

// groupOf returns the handle with which a volume's references are written.
func (p *Plan) groupOf(v *removal) *share.Group {
	return &share.Group{Store: p.opt.Store.WithStore(p.guard), Volume: v.own.dir, ID: v.id, Wait: p.opt.Wait}
}

// undo writes the references of all volumes again, also after a failure.
func (p *Plan) undo(ctx context.Context, deletions *share.Deletions) (err error) {
	for _, v := range p.volumes {
		deletions.Group = p.groupOf(v)
		err = cmp.Or(err, deletions.Undo(ctx, p.opt.Store, slices.Concat(v.releases, v.drops)))
	}
	if p.notice != "" {
		_ = p.opt.Store.Delete(ctx, p.notice) // the mount's heartbeat has voided it anyway
	}
	return err
}

// release deletes p.first, the volumes' references, and the shared uploads that no other volume
// needs. All releases wait together.
func (p *Plan) release(ctx context.Context, deletions *share.Deletions) error {
	keys := slices.Clone(p.first)
	for _, v := range p.volumes {
		for _, r := range v.drops {
			keys = append(keys, r.Upload.Ref(r.RefID))
		}
	}
	for page := range slices.Chunk(keys, objstore.PageSize) {
		if err := p.guard.Delete(ctx, page...); err != nil {
			return err
		}
	}
	if len(p.volumes) == 0 {
		return nil
	}
	deletions.Group = p.groupOf(p.volumes[0]) // the author of the deletion notices
	for _, v := range p.volumes {
		for _, r := range v.releases {
			deletions.Add(r)
		}
	}
	// Each release has its own times, so there are many rounds. All begin their first wait in the first.
	waiting := false
	_, err := deletions.Finish(ctx, func(left int, _ time.Time) {
		if left > 0 && !waiting && p.opt.Waiting != nil {
			waiting = true
			p.opt.Waiting(int(p.SharedSegments), time.Now().Add(2*cmp.Or(p.opt.Wait, share.DefaultWait)))
		}
	})
	return err
}

// deleteOwn deletes the objects below the volumes' names.
func (p *Plan) deleteOwn(ctx context.Context) error {
	var done int64
	for _, batch := range p.batches {
		for page := range slices.Chunk(batch, objstore.PageSize) {
			p.opt.progress("deleting", done, p.Objects)
			keys := make([]string, len(page))
			for i, o := range page {
				keys[i] = o.key
			}
			if err := p.guard.Delete(ctx, keys...); err != nil {
				return err
			}
			done += int64(len(page))
		}
	}
	return nil
}
