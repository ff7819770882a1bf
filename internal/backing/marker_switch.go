package backing

import (
	"errors"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/marker"
)

// A Switch gives a remote segment a marker with a new reference, to the same or to another upload.
// After a crash, the next mount releases the reference that the segment's marker does not have.
type Switch struct {
	Intents int // a descriptor of .tierfs/intents
	// Step runs the steps that write and remove the intent, under these names.
	Step                   StepFunc
	IntentStep, RemoveStep string
	// Adopt writes the new reference to the store.
	Adopt func() error
	// Replace writes the old marker's tombstone, overwrites the marker, and rebinds the start file.
	// replaced reports whether the new marker is durable, and is valid even after an error.
	Replace func() (replaced bool, err error)
	// Abort may turn the named intent into a tombstone. Its result is that of the switch.
	Abort func(intent string, cause error) error
}

// Run switches the segment to the marker next.
func (s Switch) Run(next marker.Marker) error {
	intent := UploadFile(next)
	if err := s.Step(s.IntentStep, func() error { return marker.Write(s.Intents, intent, next) }); err != nil {
		return err
	}
	if err := s.Adopt(); err != nil {
		return s.Abort(intent, err)
	}
	replaced, err := s.Replace()
	if !replaced {
		return s.Abort(intent, err)
	}
	return errors.Join(err, s.Step(s.RemoveStep, func() error { return durable.Unlink(s.Intents, intent) }))
}

// OverwriteMarker durably writes rec into an open file that is no larger than a marker, and sets
// the file's access and modification times.
func OverwriteMarker(fd int, rec marker.Marker, times linux.Times) error {
	b := rec.Marshal()
	if _, err := linux.Writer(fd).WriteAt(b[:], 0); err != nil {
		return err
	}
	if err := linux.SetTimes(fd, times); err != nil {
		return err
	}
	return durable.SyncFile(fd)
}
