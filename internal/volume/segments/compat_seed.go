package segments

import (
	"context"

	"github.com/tierfs/tierfs/handle"
)

// Plant seeds a partition from the objects of other volumes, so that a running broker finds the
// data when the partition is assigned to it. It fails with ErrExists of package seed if a
// directory of that name exists. After an error, nothing of the partition remains.
func (v *Volume) Plant(ctx context.Context, p Planting) error {
	return (&seeding{v: v, Planting: p}).run(ctx)
}

// Unopened reports whether a directory was seeded and no broker has opened it yet, so that it may
// be rolled back. The kernel may then cache its name only for [backing.UnopenedTimeout], which a
// rollback waits for. Unopened costs one atomic load while there is no such directory.
func (v *Volume) Unopened(dir handle.Handle) bool { return v.seeder.isUnopened(dir) }

// OnNames sets the function that is called when names in the backing directory have changed without
// the kernel's knowledge. The function must not wait for the kernel.
func (v *Volume) OnNames(f func()) { v.seeder.onNames.Store(&f) }
