package upload

import (
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
)

// riskReason returns the risk that prevents evictions in a partition now, or "".
func (b *Background) riskReason(p *volume.Partition) layout.Reason {
	why := b.opt.Retention.Risk(p.Name().Topic)
	if why == status.ReasonInDoubt && b.evictor.underPressure.Load() {
		return ""
	}
	return why
}
