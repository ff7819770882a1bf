package seed

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume/disk"
)

// Kafka writes the recovery point of a seeded partition only with its next checkpoint, by default
// up to a minute after it has opened the partition. After a crash before that, log recovery would
// read the whole partition from the store. The Tracker therefore adds the missing recovery points
// at the first broker startup after seeding.
//
// Later startups get none: an interrupted log recovery leaves half-written indexes, and Kafka has
// to repeat it.

// noteFresh durably records that a directory is being seeded.
func (t *Tracker) noteFresh(name string) error {
	dir, err := durable.Mkdir(t.disk.State, FreshDir, 0o700)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	return t.disk.Step("plant:fresh", func() error { return durable.WriteFile(dir, name, nil, 0o600) })
}

// addRecoveryPoints completes the checkpoint of a starting broker. The notes are removed even if
// that fails, because log recovery may begin next.
//
// If the kernel has cached the replaced checkpoint file, it gets ESTALE and looks the name up
// again, unless a process has that file open.
func (t *Tracker) addRecoveryPoints() error {
	return t.withNames(FreshDir, func(dir int, names []string) error {
		failed := t.disk.Step("plant:recovery-points", func() error {
			added, err := AddRecoveryPoints(t.disk.Root, dir, names)
			if added > 0 && err == nil {
				t.log.Info("the broker stopped before it checkpointed the recovery points of seeded partitions; tierfs added them", "partitions", added)
			}
			return err
		})
		return errors.Join(failed, t.disk.Step("plant:fresh-gone", func() (err error) {
			for _, name := range names {
				err = errors.Join(err, disk.IgnoreENOENT(linux.Unlink(dir, name, 0)))
			}
			return errors.Join(err, durable.SyncDir(dir))
		}))
	})
}
