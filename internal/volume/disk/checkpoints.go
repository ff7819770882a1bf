package disk

import (
	"bytes"
	"fmt"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
)

// parsedCheckpoint is the last intact version of a checkpoint.
type parsedCheckpoint struct {
	content []byte
	offsets map[layout.Partition]uint64
}

// Checkpoint reads one of Kafka's offset checkpoints in the root. A missing or empty one has no offsets.
// It parses the file only if its content has changed, which the size and the coarse mtime cannot tell.
func (d *Disk) Checkpoint(name string) (layout.Checkpoint, error) {
	c := layout.Checkpoint{Written: linux.ModTime(d.Root, name)} // first, because the broker may replace the file
	content, err := backing.ReadOptional(d.Root, name)
	if err != nil || len(content) == 0 {
		return c, err
	}

	value, _ := d.checkpoints.Load(name)
	last, _ := value.(parsedCheckpoint)
	if bytes.Equal(content, last.content) {
		c.Offsets = last.offsets
		return c, nil
	}

	c.Offsets, err = layout.ParseCheckpoint(content)
	if err != nil {
		return c, fmt.Errorf("%s: %w", name, err)
	}
	d.checkpoints.Store(name, parsedCheckpoint{content, c.Offsets})
	return c, nil
}
