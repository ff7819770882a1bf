package upload

import (
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/volume"
)

// The results of [Retention.Risk].
const (
	// ReasonAtRisk means that the store's copy is known to be about to be lost. Nothing is evicted,
	// however full the disk is.
	ReasonAtRisk layout.Reason = "the remote copy is at risk"
	// ReasonInDoubt means that the store's copy may be unsafe. Segments are evicted only from when
	// the disk is above [Retention.DiskHigh] until it is down to [Retention.DiskLow]. If DiskHigh
	// turns eviction by usage off, the local retention applies again above 90 %. If the doubt is that
	// the recovery test fails, each eviction also reads its object back; see [volume.ReadBack].
	ReasonInDoubt layout.Reason = "the remote copy is in doubt"
)

// riskReason returns the risk that prevents evictions in a partition now, or "".
func (b *Background) riskReason(p *volume.Partition) layout.Reason {
	why := b.opt.Retention.Risk(p.Name().Topic)
	if why == ReasonInDoubt && b.evictor.underPressure.Load() {
		return ""
	}
	return why
}
