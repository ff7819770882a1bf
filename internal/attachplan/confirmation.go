package attachplan

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/tierfs/tierfs/internal/objread"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/objstore"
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

// maxSize bounds a confirmation in bytes, both before and after compression.
const maxSize = 256 << 20

// envelope is the stored form of a confirmation. It is compressed with gzip, whose checksum
// protects it.
type envelope struct {
	Version int             `json:"version"`
	Content json.RawMessage `json:"content"`
}

// Write stores a volume's confirmation, and replaces an earlier one for the same plan. Only the
// volume's owner may call it.
func Write(ctx context.Context, s objstore.Store, prefix, volume string, c *Confirmation) error {
	b, err := encode(c)
	if err != nil {
		return err
	}
	key := source.ConfirmationKey(prefix, volume, c.Plan.ID)
	if err := s.Put(ctx, key, objstore.BytesBody(b), objstore.PutOptions{}); err != nil {
		return fmt.Errorf("write %s: %w", key, err)
	}
	return nil
}

// Withdraw deletes a volume's confirmation. It succeeds if there is none.
func Withdraw(ctx context.Context, s objstore.Store, prefix, volume, planID string) error {
	key := source.ConfirmationKey(prefix, volume, planID)
	if err := s.Delete(ctx, key); err != nil {
		return fmt.Errorf("delete %s: %w", key, err)
	}
	return nil
}

// Read returns a volume's confirmation. The error wraps [objstore.ErrNotFound] if there is none,
// and [ErrInvalid] or [ErrNewer] if it cannot be decoded.
func Read(ctx context.Context, s objstore.Store, prefix, volume, planID string) (*Confirmation, error) {
	key := source.ConfirmationKey(prefix, volume, planID)
	var c *Confirmation
	var err error
	for range 3 { // the mount may replace the object between the HEAD and the GET
		var b []byte
		if _, b, err = objread.Small(ctx, s, key, maxSize); err == nil {
			c, err = decode(b)
		}
		if !errors.Is(err, ErrInvalid) && !errors.Is(err, objstore.ErrRange) && !errors.Is(err, objstore.ErrShort) {
			break
		}
	}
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
	below := source.ConfirmationKey(prefix, volume, "")
	err = objstore.EachPage(ctx, s, below, func(page []objstore.Info) error {
		for _, o := range page {
			if id := o.Key[len(below):]; ValidID(id) {
				ids = append(ids, id)
			}
		}
		return nil
	})
	return ids, err
}

func encode(c *Confirmation) ([]byte, error) {
	content, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	if err := json.NewEncoder(w).Encode(envelope{Version, content}); err != nil {
		return nil, err
	}
	err = w.Close()
	return out.Bytes(), err
}

func decode(b []byte) (*Confirmation, error) {
	var plain []byte
	r, err := gzip.NewReader(bytes.NewReader(b))
	if err == nil {
		plain, err = io.ReadAll(io.LimitReader(r, maxSize))
	}
	var e envelope
	if err == nil {
		err = json.Unmarshal(plain, &e)
	}
	if err == nil && e.Version > Version {
		return nil, ErrNewer
	}
	var c Confirmation
	if err == nil {
		err = json.Unmarshal(e.Content, &c)
	}
	if err == nil && c.Plan == nil {
		err = errors.New("the plan is missing")
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if err := c.Plan.Validate(); err != nil {
		return nil, err
	}
	return &c, nil
}
