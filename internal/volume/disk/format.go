package disk

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/format/backing"
)

// Format is the volume's format version, which makes earlier versions of tierfs refuse a
// volume that has segments they cannot read. It never decreases. See [backing.FormatVersion].
type Format struct {
	stateDir int
	step     backing.StepFunc
	log      *slog.Logger

	mu      sync.Mutex   // held while the file is changed
	current atomic.Int32 // a backing.FormatVersion
}

// Version returns the current version.
func (f *Format) Version() backing.FormatVersion { return backing.FormatVersion(f.current.Load()) }

// Load loads the version from .tierfs/volume, and raises it if the volume is a clone.
func (f *Format) Load(clone bool) error {
	version, err := backing.ReadFormat(f.stateDir)
	if err != nil {
		return err
	}
	f.current.Store(int32(version))
	if clone {
		return f.Require(backing.CloneFormat)
	}
	return nil
}

// Require durably raises the version to at least need. Versions of tierfs that do not know need
// then refuse to mount the volume.
func (f *Format) Require(need backing.FormatVersion) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.Version() >= need {
		return nil
	}
	if err := f.step("volume:form", func() error { return backing.RaiseFormat(f.stateDir, need) }); err != nil {
		return fmt.Errorf("raise the volume's format version: %w", err)
	}
	f.current.Store(int32(need))
	switch need {
	case backing.AttachFormat:
		f.log.Info("the volume now has attached segments, which earlier versions of tierfs do not support; they refuse to mount the volume from now on")
	case backing.EncodedFormat:
		f.log.Info("the volume now has compressed or encrypted objects, which earlier versions of tierfs cannot read; " +
			"they refuse to mount the volume from now on")
	case backing.CloneFormat:
		f.log.Info("the volume is a clone, which earlier versions of tierfs do not support; they refuse to mount the volume from now on")
	case backing.SharedFormat:
		f.log.Info("the volume now shares objects with other volumes, which earlier versions of tierfs do not support; " +
			"they refuse to mount the volume from now on")
	default:
		f.log.Info("the volume now has segments that tierfs 0.1.0 cannot read; that version refuses to mount the volume from now on")
	}
	return nil
}

// Restore is Require for a marker that the scan has found, and only logs a failure. The version can
// be too low if the identity was restored from a backup or recreated from the store.
func (f *Format) Restore(need backing.FormatVersion) {
	if err := f.Require(need); err != nil {
		f.log.Warn("cannot raise the volume's format version; an earlier version of tierfs would mount this volume and quarantine segments", "err", err, alert.Event())
	}
}
