package attachplan

import (
	"context"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Confirmation says which directories of a plan a mount has. The mount writes it after the
// directories are durable and visible to the broker. It removes a partition from the confirmation
// before it takes the directory back, and deletes a confirmation that has no partitions left.
// A directory that the broker has opened stays confirmed until it is deleted: that is how a repeated
// attach recognizes the topics that its own plan created.
type Confirmation struct {
	// Plan is the plan as the mount received it. An interrupted attach continues from this copy.
	Plan    *Plan     `json:"plan"`
	Written time.Time `json:"written"` // by the writer's clock
	Cluster string    `json:"cluster"` // from the log directory's meta.properties
	Node    int32     `json:"node"`
	// LogDir is the mount point. The broker may know it under another path, as in a container.
	LogDir     string      `json:"log_dir"`
	Partitions []Confirmed `json:"partitions"`

	// Volume is the name of the volume that wrote the confirmation. [Read] sets it.
	Volume string `json:"-"`
}

// Confirmed is one directory that is ready for the broker.
type Confirmed struct {
	Name string `json:"name"` // of the directory, such as "orders-0"
	// Start is the base offset of the first segment. It is below [Partition.Start] if that offset
	// is inside a batch.
	Start int64 `json:"start"`
	// End is the log end offset, which must equal [Partition.AttachedEnd].
	End int64 `json:"end"`
}

var format = bucket.EnvelopeFormat{Version: Version, MaxStored: 256 << 20, MaxPlain: 256 << 20, Corrupt: ErrInvalid, Newer: ErrNewer}

// Write stores a volume's confirmation, and replaces an earlier one for the same plan. Only the
// volume's owner may call it.
func Write(ctx context.Context, s *bucket.Bucket, prefix, volume string, c *Confirmation) error {
	return format.Put(ctx, s, bucket.ConfirmationKey(prefix, volume, c.Plan.ID), c)
}

// Delete deletes a volume's confirmation. It succeeds if there is none.
func Delete(ctx context.Context, s objstore.Store, prefix, volume, planID string) error {
	key := bucket.ConfirmationKey(prefix, volume, planID)
	if err := s.Delete(ctx, key); err != nil {
		return fmt.Errorf("delete %s: %w", key, err)
	}
	return nil
}

// Read returns a volume's confirmation. The error wraps [objstore.ErrNotFound] if there is none,
// and [ErrInvalid] or [ErrNewer] if it cannot be decoded.
func Read(ctx context.Context, s *bucket.Bucket, prefix, volume, planID string) (*Confirmation, error) {
	key := bucket.ConfirmationKey(prefix, volume, planID)
	c, err := bucket.GetEnvelope(ctx, format, s, key, 0, decode)
	if err == nil && c.Plan.ID != planID {
		err = fmt.Errorf("%w: it confirms plan %s", ErrInvalid, c.Plan.ID)
	}
	if err != nil {
		return nil, fmt.Errorf("confirmation %s: %w", key, err)
	}
	c.Volume = volume
	return c, nil
}

// List returns the ids of the plans for which a volume has a confirmation.
func List(ctx context.Context, s objstore.Store, prefix, volume string) (ids []string, err error) {
	keyPrefix := bucket.ConfirmationKey(prefix, volume, "")
	err = objstore.EachPage(ctx, s, keyPrefix, func(page []objstore.Info) error {
		for _, o := range page {
			if id := o.Key[len(keyPrefix):]; ValidID(id) {
				ids = append(ids, id)
			}
		}
		return nil
	})
	return ids, err
}

func decode(b []byte) (*Confirmation, error) {
	var c Confirmation
	if err := format.Decode(b, &c); err != nil {
		return nil, err
	}
	if c.Plan == nil {
		return nil, fmt.Errorf("%w: the plan is missing", ErrInvalid)
	}
	c.Plan.migrateNotes()
	return &c, c.Plan.Validate()
}
