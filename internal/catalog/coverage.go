package catalog

import (
	"slices"

	"github.com/tierfs/tierfs/internal/bucket/tail"
)

// Coverage says whether a backup stores the newest records of a partition.
type Coverage int

const (
	// NoBackup means that no volume with the partition has a backup.
	NoBackup Coverage = iota
	// Omitted means that such a volume has a backup, but that no tail index lists the partition. Tiering is
	// off for its topic, or it is newer than the last round of the backup.
	Omitted
	// Covered means that a tail index lists the partition.
	Covered
)

// Coverage returns that of a Kafka partition.
func (t Topic) Coverage(number int32) Coverage {
	if len(t.indexEntries(number)) > 0 {
		return Covered
	}

	for _, v := range t.Volumes {
		isActive := func(b *backup) bool { return !b.earlier && b.view.Load().State != tail.Disabled }
		if slices.ContainsFunc(v.backups, isActive) && t.replicaOn(v, t.PartitionName(number)) != nil {
			return Omitted
		}
	}
	return NoBackup
}

// indexEntries returns what the tail indexes of the enabled backups have about a partition.
func (t Topic) indexEntries(number int32) (entries []*tail.Partition) {
	for _, v := range t.Volumes {
		for _, b := range v.backups {
			view := b.view.Load()
			for _, p := range view.byName[t.PartitionName(number)] {
				if p.TopicID == t.ID && view.State != tail.Disabled {
					entries = append(entries, p)
				}
			}
		}
	}
	return entries
}

// IsUnmounted reports whether the topic exists, and the mounts of all its volumes have ended cleanly. Their
// last rounds have then stored all that they knew to be committed.
func (t Topic) IsUnmounted() bool {
	return t.Deleted.IsZero() && !slices.ContainsFunc(t.Volumes, func(v *Volume) bool { return !v.Unmounted })
}

// AllHave reports whether all partitions in the store have a coverage.
func (t Topic) AllHave(coverage Coverage) bool {
	return !slices.ContainsFunc(t.Partitions, func(number int32) bool { return t.Coverage(number) != coverage })
}

// Lacks reports whether a partition whose log in the store is empty may have records nevertheless. end is the
// end of that log. Records that the backup is about to store do not count, and neither does the active
// segment of a volume without a backup.
func (t Topic) Lacks(number int32, end uint64) bool {
	if _, stored := slices.BinarySearch(t.Partitions, number); !stored {
		return true
	}
	if coverage := t.Coverage(number); coverage != NoBackup {
		return coverage == Omitted
	}

	return slices.ContainsFunc(t.Volumes, func(v *Volume) bool {
		d := t.replicaOn(v, t.PartitionName(number))
		return d != nil && d.active > end
	})
}

// replicaOn returns the directory in which a volume has a partition of the topic now, or nil.
func (t Topic) replicaOn(v *Volume, name string) *directory {
	for _, d := range v.dirs[name] {
		if d.current && !d.stray && d.topicID == t.ID {
			return d
		}
	}
	return nil
}
