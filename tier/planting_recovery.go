package tier

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/plant"
	"github.com/tierfs/tierfs/internal/sys"
)

// Kafka writes the recovery point of a planted partition only with its next checkpoint, by default up to a minute after it has opened it. After a
// crash before that it would read the whole partition from the store. So the first start after a planting gets the points that are missing.
//
// Later starts get none: a recovery that was interrupted leaves indexes half written, and Kafka has to do it again.

// freshDir, in .tierfs, has a note for each directory that was planted since the broker has started, under its name. The completed
// checkpoint is made there, too.
const freshDir = "fresh"

// noteFresh notes, durably, that a directory is planted.
func (v *Volume) noteFresh(name string) error {
	dir, err := durable.Mkdir(v.dirs.base, freshDir, 0o700)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	return v.step("plant:fresh", func() error { return durable.WriteFile(dir, name, nil, 0o600) })
}

// addRecoveryPoints completes the checkpoint of a broker that starts. The notes go even if that fails, because the broker's recovery may begin then.
//
// A kernel that still knows the replaced file gets ESTALE for it, and looks the name up again, unless somebody holds that file open.
func (v *Volume) addRecoveryPoints() error {
	return v.withNames(freshDir, func(dir int, names []string) error {
		failed := v.step("plant:recovery-points", func() error {
			added, err := plant.AddRecoveryPoints(v.root, dir, names)
			if added > 0 && err == nil {
				v.log.Info("the broker stopped before it checkpointed the recovery points of seeded partitions; tierfs added them", "partitions", added)
			}
			return err
		})
		return errors.Join(failed, v.step("plant:fresh-gone", func() (err error) {
			for _, name := range names {
				err = errors.Join(err, unlinked(sys.Unlink(dir, name, 0)))
			}
			return errors.Join(err, durable.SyncDir(dir))
		}))
	})
}
