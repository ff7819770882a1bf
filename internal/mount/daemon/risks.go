package daemon

import (
	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/tier"
	"github.com/tierfs/tierfs/upload"
)

// reportRisk restricts eviction and shows a problem, until clearRisk is called with the same code.
func (d *daemon) reportRisk(risk admin.Risk) {
	if d.risks.Report(risk) {
		d.log.Warn("the data in the store is at risk; see `tierfs status`", "code", risk.Code, "problem", risk.Problem, "details", risk.Detail)
	}
}

// clearRisk ends a risk, if it was reported.
func (d *daemon) clearRisk(code string) {
	if d.risks.Clear(code) {
		d.log.Info("a risk to the data in the store has ended", "code", code)
	}
}

// riskOf implements upload.Retention.Risk.
func (d *daemon) riskOf(topic string) layout.Reason {
	switch loss, doubt := d.risks.Of(topic, d.settings().Retention.AcceptRisks); {
	case loss && d.conn.Keys.Status().Problem != nil: // the more specific reason, which scripts know
		return tier.ReasonKey
	case loss:
		return upload.ReasonAtRisk
	case doubt:
		return upload.ReasonInDoubt
	}
	return ""
}
