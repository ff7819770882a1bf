package tier

import (
	"context"

	"github.com/tierfs/tierfs/internal/volume/segments"
)

// Options configure a volume. See [segments.Options] for the fields.
type Options = segments.Options

// A Volume is one open log directory. All methods may be called in parallel.
type Volume struct{ parts *segments.Volume }

// Open opens a volume. It takes the volume's lock, generates an identity at the first mount, raises
// the epoch, scans the names and markers into the segment table, and finishes or undoes the
// operations that a crash has interrupted. With Options.Behind, the scan may continue after Open
// returns. Open never needs the store. It fails with [ErrLocked] if another process is serving the
// volume.
func Open(ctx context.Context, opt Options) (*Volume, error) {
	parts, err := segments.Open(ctx, opt)
	if err != nil {
		return nil, err
	}
	return &Volume{parts}, nil
}

// Parts returns the parts to which the volume's other methods forward. The packages of this module
// use them directly. Their types are internal, and may change in any release.
func (v *Volume) Parts() *segments.Volume {
	if v == nil {
		return nil
	}
	return v.parts
}

// Ping acquires and releases every lock of the volume that guards only memory. If Ping does not
// return, the volume is deadlocked.
func (v *Volume) Ping() { v.parts.Ping() }

// Close releases the volume's lock, unless a duplicate of LockFD is still open. The caller must
// have stopped all users of the volume.
func (v *Volume) Close() error { return v.parts.Close() }
