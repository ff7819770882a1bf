package evict

import (
	"cmp"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
)

// AwaitsCheckpoint reports whether a segment is refused because its broker may still truncate or
// repair it.
func AwaitsCheckpoint(why layout.Reason) bool {
	return why == layout.RecoveryPoint || why == layout.HighWatermark || why == status.ReasonBounds
}

// Segment is one segment of a partition, with the reason why it may not be evicted.
type Segment struct {
	volume.Segment
	Usage volume.Usage
	Why   layout.Reason // "" if the segment is evictable or already evicted
}

// Segments lists a partition's segments with the reasons why they stay local.
func (e *Evictor) Segments(p *volume.Partition) []Segment {
	return e.explain(p, p.Segments(), e.pass())
}

// explain annotates segments of a partition with the reason why each may not be evicted now. segs
// may omit remote segments.
func (e *Evictor) explain(p *volume.Partition, segs []volume.Segment, pass *pass) []Segment {
	out := make([]Segment, len(segs))
	untiered := e.unevictedReason(p)
	prefix := true
	for i, s := range segs {
		out[i].Segment = s
		if use, err := s.File.Usage(); err == nil {
			out[i].Usage = use
		}
		switch {
		case s.State == volume.Quarantined:
			out[i].Why = status.ReasonQuarantine
		case !local(s), s.Empty:
			continue
		case e.Volume.Damage.Has(s.File):
			out[i].Why = status.ReasonDamaged
		case untiered != "":
			out[i].Why = untiered
		case s.Active:
			out[i].Why = status.ReasonActive
		case s.State == volume.Local:
			out[i].Why = e.uploads.ReasonLocal(p, s)
		case !prefix:
			out[i].Why = status.ReasonFloor
		default:
			out[i].Why = cmp.Or(pass.blockedByCheckpoint(p, s), e.riskReason(p), archived(s), e.unreachableReason())
		}
		prefix = prefix && s.CountsAsUploaded()
	}
	return out
}

// archived returns ReasonArchived for a segment whose object is in an archive class, else "".
func archived(s volume.Segment) layout.Reason {
	if s.File.Archived() {
		return status.ReasonArchived
	}
	return ""
}

// unreachableReason returns ReasonUnreachable while the store is unreachable, and "" otherwise.
// An eviction needs the store to confirm that it still has the object.
func (e *Evictor) unreachableReason() layout.Reason {
	if _, unreachable := e.Unreachable(); unreachable || e.Volume.StoreCheck.Err() != nil {
		return status.ReasonUnreachable
	}
	return ""
}

// reasons returns the reasons from explain by base offset.
func (e *Evictor) reasons(p *volume.Partition) map[uint64]layout.Reason {
	out := map[uint64]layout.Reason{}
	for _, s := range e.Segments(p) {
		out[s.Start] = s.Why
	}
	return out
}

// riskReason returns the risk that prevents evictions in a partition now, or "".
func (e *Evictor) riskReason(p *volume.Partition) layout.Reason {
	why := e.retention.Load().Risk(p.Name().Topic)
	if why == status.ReasonInDoubt && e.underPressure.Load() {
		return ""
	}
	return why
}
