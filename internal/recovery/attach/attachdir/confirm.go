package attachdir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

const (
	// confirmationTTL is how long a confirmation stays after the last request for its plan.
	confirmationTTL = 7 * 24 * time.Hour
	// checkInterval is how often the confirmed directories are looked for, without a request. The
	// broker may delete or rename one.
	checkInterval = time.Minute
	// confirmationBackoff is the delay after the store has failed.
	confirmationBackoff = 5 * time.Second
)

// confirmations keeps the volume's confirmations in the store true. Before a plan's confirmation is
// first written, the plan gets a note in [backing.AttachesDir], so that every later mount knows of
// it. The note is removed after the confirmation is deleted.
type confirmations struct {
	Options
	wakeup    chan struct{}
	preparing atomic.Pointer[string] // the id of the plan that is being prepared, or nil

	writing semaphore // guards checked, the notes, and the objects in the store
	// checked has, by plan id, the directories that existed when the confirmation was last compared
	// with them.
	checked map[string][]string
}

func newConfirmations(o Options) *confirmations {
	return &confirmations{Options: o, wakeup: make(chan struct{}, 1), writing: newSemaphore(), checked: map[string][]string{}}
}

func (c *confirmations) wake() {
	select {
	case c.wakeup <- struct{}{}:
	default:
	}
}

func (c *confirmations) run(ctx context.Context) {
	for failing := false; ; {
		var due <-chan time.Time
		remain, err := c.update(ctx)
		switch {
		case err != nil:
			if !failing && ctx.Err() == nil {
				c.Log.Warn("cannot update the confirmation of an attach plan; retrying", "err", err)
			}
			due = time.After(confirmationBackoff)
		case remain:
			due = time.After(checkInterval)
		}
		failing = err != nil
		select {
		case <-ctx.Done():
			return
		case <-due:
		case <-c.wakeup:
		case <-c.Volume.Seeder.Attached().RolledBack():
		}
	}
}

// begin writes a confirmation without partitions, unless the plan has one. An interrupted attach
// finds its plan there, and so can continue with the directories that are built meanwhile.
func (c *confirmations) begin(ctx context.Context, empty attachplan.Confirmation) error {
	if err := c.writing.acquire(ctx); err != nil {
		return err
	}
	defer c.writing.release()
	id := empty.Plan.ID
	c.preparing.Store(&id)
	noted, err := c.notes()
	if err != nil {
		return err
	}
	stored, err := attachplan.List(ctx, c.Store, c.Prefix, c.volumeName())
	if err != nil {
		return fmt.Errorf("list the mount's confirmations: %w", err)
	}
	for _, other := range stored {
		if _, ok := noted[other]; !ok { // it is from a disk that this one has replaced
			if err := attachplan.Delete(ctx, c.Store, c.Prefix, c.volumeName(), other); err != nil {
				return err
			}
		}
	}
	err = c.inNotes("plant:plan", func(dir int) error { return durable.WriteFile(dir, id, nil, 0o600) })
	if _, ok := noted[id]; err != nil || (ok && slices.Contains(stored, id)) {
		return err
	}
	return c.write(ctx, &empty)
}

// end follows begin, also after an error.
func (c *confirmations) end() {
	c.preparing.Store(nil)
	c.wake()
}

// confirm writes the confirmation of all directories that the volume has for a plan. It fails if one
// of the required ones is missing.
func (c *confirmations) confirm(ctx context.Context, confirmation attachplan.Confirmation, required []Outcome) error {
	if err := c.writing.acquire(ctx); err != nil {
		return err
	}
	defer c.writing.release()
	plan := confirmation.Plan
	dirs := dirsOf(c.Volume.Seeder.Attached().Dirs(), plan.ID)
	digest := plan.Digest()
	for _, o := range required {
		if _, ok := dirs[o.Name]; !ok {
			return fmt.Errorf("%s was removed again, probably because the broker has restarted; run the command again", o.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(dirs)) {
		if dir := dirs[name]; dir.Digest == digest {
			confirmation.Partitions = append(confirmation.Partitions, attachplan.Confirmed{Name: name, Start: int64(dir.Start), End: int64(dir.End)})
		}
	}
	return c.write(ctx, &confirmation)
}

// write stores a confirmation. The caller has acquired c.writing.
func (c *confirmations) write(ctx context.Context, confirmation *attachplan.Confirmation) error {
	if err := c.Volume.Owner.Check(ctx); err != nil {
		return err
	}
	delete(c.checked, confirmation.Plan.ID)
	confirmation.Written = time.Now()
	return attachplan.Write(ctx, c.Store, c.Prefix, c.volumeName(), confirmation)
}

// update withdraws what is no longer true or needed. remain is set if confirmations are left.
func (c *confirmations) update(ctx context.Context) (remain bool, err error) {
	if err := c.writing.acquire(ctx); err != nil {
		return false, err
	}
	defer c.writing.release()
	noted, err := c.notes()
	if err != nil || len(noted) == 0 {
		return false, err
	}
	if err := c.Volume.Scanner.Wait(ctx); err != nil {
		return true, err
	}
	preparing := c.preparing.Load()
	all := c.Volume.Seeder.Attached().Dirs()
	for id, written := range noted {
		dirs := dirsOf(all, id)
		idle := preparing == nil || *preparing != id
		if idle && (len(dirs) == 0 || time.Since(written) > confirmationTTL) {
			err = errors.Join(err, c.delete(ctx, id))
			continue
		}
		remain = true
		names := slices.Sorted(maps.Keys(dirs))
		if before, ok := c.checked[id]; ok && slices.Equal(before, names) {
			continue
		}
		if failed := c.limitTo(ctx, id, dirs); failed != nil {
			err = errors.Join(err, failed)
		} else {
			c.checked[id] = names
		}
	}
	return remain, err
}

// limitTo removes all other directories from a plan's confirmation.
func (c *confirmations) limitTo(ctx context.Context, id string, dirs map[string]seed.AttachedDir) error {
	stored, err := attachplan.Read(ctx, c.Store, c.Prefix, c.volumeName(), id)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return nil
	case errors.Is(err, attachplan.ErrInvalid), errors.Is(err, attachplan.ErrNewer):
		return c.delete(ctx, id)
	case err != nil:
		return err
	}
	confirmed := len(stored.Partitions)
	digest := stored.Plan.Digest()
	stored.Partitions = slices.DeleteFunc(stored.Partitions, func(p attachplan.Confirmed) bool {
		return dirs[p.Name].Digest != digest
	})
	if len(stored.Partitions) == confirmed {
		return nil
	}
	return c.write(ctx, stored)
}

// delete deletes a plan's confirmation, and then its note.
func (c *confirmations) delete(ctx context.Context, id string) error {
	if err := c.Volume.Owner.Check(ctx); err != nil {
		return err
	}
	if err := attachplan.Delete(ctx, c.Store, c.Prefix, c.volumeName(), id); err != nil {
		return err
	}
	delete(c.checked, id)
	return c.inNotes("plant:plan-gone", func(dir int) error {
		if err := durable.Unlink(dir, id); !errors.Is(err, unix.ENOENT) {
			return err
		}
		return nil
	})
}

func (c *confirmations) volumeName() string { return c.Volume.Owner.Identity().Name }

// notes returns when each plan's note was written, by plan id.
func (c *confirmations) notes() (map[string]time.Time, error) {
	dir, err := linux.Open(c.Volume.Disk.State, backing.AttachesDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	names, err := linux.Names(dir)
	if err != nil {
		return nil, err
	}
	noted := map[string]time.Time{}
	for _, id := range slices.DeleteFunc(names, func(name string) bool { return !attachplan.ValidID(name) }) {
		var st unix.Stat_t
		if err := linux.Stat(dir, id, &st); err != nil {
			return nil, err
		}
		noted[id] = time.Unix(st.Mtim.Unix())
	}
	return noted, nil
}

// inNotes runs a durable step in the directory of the notes.
func (c *confirmations) inNotes(step string, do func(dir int) error) error {
	return c.Volume.Seeder.Attached().Step(step, func() error {
		dir, err := durable.Mkdir(c.Volume.Disk.State, backing.AttachesDir, 0o700)
		if err != nil {
			return err
		}
		defer unix.Close(dir)
		return do(dir)
	})
}

// dirsOf returns the directories of one plan.
func dirsOf(all map[string]seed.AttachedDir, planID string) map[string]seed.AttachedDir {
	dirs := maps.Clone(all)
	maps.DeleteFunc(dirs, func(_ string, dir seed.AttachedDir) bool { return dir.Plan != planID })
	return dirs
}
