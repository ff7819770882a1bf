package restore

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/linux"
)

// Incomplete is the state that a restore saves when it leaves partitions out, for the later run
// that adds them. A mount between the two runs replaces the lost volume's manifest, so the store
// may no longer have this information.
type Incomplete struct {
	// Volume and As are copied from the earlier run's [Options].
	Volume     string             `json:"volume"`
	As         string             `json:"as,omitempty"`
	NoMetadata bool               `json:"no_metadata,omitempty"`
	Partitions map[string]stopped `json:"partitions"`
}

type stopped struct {
	TopicID      string          `json:"topic_id,omitempty"`
	Start        *uint64         `json:"start,omitempty"` // the log start offset, if it is known
	Listed       *catalog.Listed `json:"listed,omitempty"`
	CreatedAfter int64           `json:"created_after,omitempty"` // see [catalog.IggyLog.CreatedAfter]

	Unknown bucket.UnknownFiles `json:"unknown,omitempty"`
}

// ReadIncomplete returns the partitions that a restore into the directory has left out, except for
// those that the broker has created since.
func ReadIncomplete(root int) (in Incomplete, err error) {
	err = backing.ReadStopped(root, &in)
	maps.DeleteFunc(in.Partitions, func(name string, _ stopped) bool {
		created, failed := linux.Exists(root, name)
		err = cmp.Or(err, failed)
		return created
	})
	return in, err
}

// readEarlier determines whether this run completes an earlier restore.
func (r *run) readEarlier() (err error) {
	r.earlier, err = ReadIncomplete(r.Root)
	if err != nil || len(r.earlier.Partitions) == 0 {
		return err
	}
	if r.earlier.Volume != r.Volume || r.earlier.As != r.As {
		return fmt.Errorf("the directory has an incomplete restore of volume %s; omit --volume and --as to complete it, or use an empty directory", r.earlier.Volume)
	}
	r.completing = slices.Sorted(maps.Keys(r.earlier.Partitions))
	r.result.NoMetadata = r.earlier.NoMetadata
	return nil
}

func (r *run) incomplete() Incomplete {
	in := Incomplete{Volume: r.Volume, As: r.As, NoMetadata: r.result.NoMetadata, Partitions: map[string]stopped{}}
	for _, name := range r.journal.Stopped {
		if _, local := r.local[name]; !local { // a local partition is retried with --older instead
			known := r.journal.Known[name]
			known.Unknown = r.unknownFiles.byPartition[name]
			in.Partitions[name] = known
		}
	}
	return in
}
