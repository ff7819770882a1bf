package segments

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
)

// Package tier has aliases of the types of this package, so these released names of methods remain.

// Source is the released name of ReadLocation.
//
// Deprecated: Use [File.ReadLocation].
func (f *File) Source() ReadLocation { return f.ReadLocation() }

// Recalled is the released name of RehydrationRequested.
//
// Deprecated: Use [File.RehydrationRequested].
func (f *File) Recalled() time.Time { return f.RehydrationRequested() }

// AdmitStart is the released name of AdmitStartup.
//
// Deprecated: Use [File.AdmitStartup].
func (f *File) AdmitStart(tid uint32) error { return f.AdmitStartup(tid) }

// Held is the released name of CountsAsUploaded.
//
// Deprecated: Use [Segment.CountsAsUploaded].
func (s Segment) Held() bool { return s.CountsAsUploaded() }

// Odd is the released name of Anomaly.
//
// Deprecated: Use [Segment.Anomaly].
func (s Segment) Odd() layout.Reason { return s.Anomaly() }

// NotHeld is the released name of NotUploaded.
//
// Deprecated: Use [Partition.NotUploaded].
func (p *Partition) NotHeld() []Segment { return p.NotUploaded() }

// Look is the released name of FindOrClaim.
//
// Deprecated: Use [Verified.FindOrClaim].
func (p *Verified) Look(ctx context.Context) error { return p.FindOrClaim(ctx) }

// Rest is the released name of CloseFiles.
//
// Deprecated: Use [Verified.CloseFiles].
func (p *Verified) Rest() { p.CloseFiles() }

// Hold is the released name of Reference.
//
// Deprecated: Use [Upload.Reference].
func (u *Upload) Hold(ctx context.Context, verify func(context.Context, UploadObject) error) error {
	return u.Reference(ctx, verify)
}

// BuryOrphans is the released name of TombstoneOrphans.
//
// Deprecated: Use [SweepView.TombstoneOrphans].
func (s *SweepView) BuryOrphans(ctx context.Context, all []storefmt.Upload, before time.Time) (storefmt.OrphanResult, error) {
	return s.TombstoneOrphans(ctx, all, before)
}

// GiveUpObject is the released name of DiscardUpload.
//
// Deprecated: Use [SweepView.DiscardUpload].
func (s *SweepView) GiveUpObject(rec marker.Marker) (bool, error) { return s.DiscardUpload(rec) }
