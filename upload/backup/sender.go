package backup

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/metrics/status"
)

// sender uploads packs in parallel, while the round reads the records for the next one. Only the
// round's goroutine calls its methods and changes the state.
type sender struct {
	*Backup
	group   errgroup.Group
	failed  atomic.Bool   // a PUT has failed, so no further ones begin
	uploads []*packUpload // ascending by id
}

// packUpload is the upload of one pack.
type packUpload struct {
	id    tail.PackID
	files []File // the segments that no later pack needs

	done   atomic.Bool // the fields below are final
	ok     bool        // the store has the pack
	stored tail.StoredPack
	took   time.Duration
	err    error
}

// send begins the upload of a pack with the id [state.nextPack], which is never used again. It waits
// while the maximum number of packs is in flight. The sender takes over the files.
func (s *sender) send(ctx context.Context, p *tail.Pack, files []File) {
	s.state.nextPack++
	u := &packUpload{id: p.ID, files: files}
	s.uploads = append(s.uploads, u)
	s.meter.setLimit(status.LimitConcurrency)
	s.group.Go(func() error {
		defer u.done.Store(true)
		if s.failed.Load() {
			return nil
		}
		began := s.opt.Now()
		u.stored, u.err = s.state.at.WritePack(ctx, s.opt.Store, p)
		u.took = s.opt.Now().Sub(began)
		u.ok = u.err == nil
		if !u.ok {
			s.failed.Store(true)
		}
		return u.err
	})
	s.meter.setLimit(status.LimitDiskOrCPU) // the round reads on
	s.closeSent()
}

// closeSent closes the segments that no upload reads any more, which frees their cached pages. A
// segment can span several packs, so all earlier uploads must have ended too.
func (s *sender) closeSent() {
	for _, u := range s.uploads {
		if !u.done.Load() {
			return
		}
		closeAll(u.files)
		u.files = nil
	}
}

func closeAll(files []File) {
	for _, f := range files {
		_ = f.Close() // read-only
	}
}

// wait waits for all uploads, adds their packs to the state, and returns the first error.
func (s *sender) wait() error {
	switch n := len(s.uploads); {
	case n >= s.opt.Concurrency():
		s.meter.setLimit(status.LimitConcurrency)
	case n > 0:
		s.meter.setLimit(status.LimitLink)
	}
	err := s.group.Wait()
	s.closeSent()
	for _, u := range s.uploads {
		if u.ok || u.err != nil { // a pack may exist after a failed PUT too
			s.state.packs[u.id] = &pack{StoredPack: u.stored}
		}
	}
	return err
}

// publish gives each replica its pieces up to the first one whose pack is not stored, so that a
// failure leaves no hole in a tail. It must follow wait, and reports whether it has added a piece.
func (s *sender) publish(stretches []stretch) (added bool) {
	stored := map[tail.PackID]bool{}
	for _, u := range s.uploads {
		stored[u.id] = u.ok
	}
	interrupted := map[*replica]bool{}
	for _, one := range stretches {
		if interrupted[one.rep] {
			continue
		}
		if i := slices.IndexFunc(one.pieces, func(p tail.Piece) bool { return !stored[p.Pack] }); i >= 0 {
			interrupted[one.rep] = true
			if one.atomic {
				continue
			}
			one.pieces, one.ends = one.pieces[:i], one.ends[:i]
		}
		if len(one.pieces) > 0 {
			one.rep.add(one)
			added = true
		}
	}
	return added
}
