package disk

import (
	"errors"

	"golang.org/x/sys/unix"
)

// Step runs one durable step on the local disk between the crash-test hooks name and name+":done".
// If the disk is full, it frees space from the reserve and calls do again, so do must be safe to
// repeat after ENOSPC.
func (d *Disk) Step(name string, do func() error) error {
	return d.Point(name, func() error { return d.Reserve.Step(do) })
}

// Point runs do between the crash-test hooks name and name+":done". Unlike Step, it does not retry
// on ENOSPC.
func (d *Disk) Point(name string, do func() error) error { return d.hook.Do(name, do) }

// Notify calls the crash-test hook, if there is one.
func (d *Disk) Notify(name string) {
	if d.hook != nil {
		d.hook(name)
	}
}

// IgnoreENOENT treats the removal of a missing name as a success, because a step may run twice.
func IgnoreENOENT(err error) error {
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}
