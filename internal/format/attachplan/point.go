package attachplan

import (
	"strings"
	"time"
)

// RecoveryPoint describes the newest recovery point that is complete for a plan's topics.
type RecoveryPoint struct {
	// Captured is when its group offsets were read. It is zero if no point is complete, and the
	// groups have the offsets of [Source.StateCaptured].
	Captured time.Time `json:"captured,omitzero"`
	// HeldBackBy names a partition for which the next newer point is not complete, if there is such
	// a point. Reason says why.
	HeldBackBy string `json:"held_back_by,omitempty"`
	Reason     string `json:"reason,omitempty"`
}

// A plan has its recovery point in [Plan.Notes], because version 0.3.0 refuses a plan with an
// unknown field. These texts are therefore part of the format.
const (
	offsetsPrefix  = "group offsets: "
	capturedPrefix = offsetsPrefix + "from the recovery point of "
	holdsBack      = " holds the recovery point back: "
)

// NoteOffsets adds a note about where applications resume, which the report of the execution repeats.
func (p *Plan) NoteOffsets(text string) { p.Notes = append(p.Notes, offsetsPrefix+text) }

// NoteRecoveryPoint records where the group offsets come from.
func (p *Plan) NoteRecoveryPoint(point RecoveryPoint) {
	if !point.Captured.IsZero() {
		p.Notes = append(p.Notes, capturedPrefix+point.Captured.UTC().Format(time.RFC3339Nano))
	}
	if point.HeldBackBy != "" {
		p.NoteOffsets(point.HeldBackBy + holdsBack + point.Reason)
	}
}

// RecoveryPoint returns what [Plan.NoteRecoveryPoint] has recorded.
func (p *Plan) RecoveryPoint() (point RecoveryPoint) {
	for _, note := range p.Notes {
		if text, found := strings.CutPrefix(note, capturedPrefix); found {
			point.Captured, _ = time.Parse(time.RFC3339Nano, text) // a damaged note counts as no point
		} else if partition, reason, found := strings.Cut(note, holdsBack); found {
			point.HeldBackBy = strings.TrimPrefix(partition, offsetsPrefix)
			point.Reason = reason
		}
	}
	return point
}

// SplitNotes returns the notes about the group offsets, and the others. Neither has the time of the
// recovery point.
func (p *Plan) SplitNotes() (offsets, others []string) {
	for _, note := range p.Notes {
		if text, found := strings.CutPrefix(note, offsetsPrefix); !found {
			others = append(others, note)
		} else if !strings.HasPrefix(note, capturedPrefix) {
			offsets = append(offsets, text)
		}
	}
	return offsets, others
}
