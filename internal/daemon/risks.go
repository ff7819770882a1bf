package daemon

import (
	"log/slog"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/keystore"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

// riskTracker has the current risks to the data in the store. It is safe for concurrent use.
type riskTracker struct {
	settings *liveSettings
	keys     *keystore.Ring
	log      *slog.Logger
	active   health.Risks
}

// Report restricts eviction and shows a problem, until Clear is called with the same code.
func (t *riskTracker) Report(risk status.Risk) {
	if t.active.Report(risk) {
		t.log.Warn("the data in the store is at risk; see `tierfs status`", "code", risk.Code, "problem", risk.Problem, "details", risk.Detail)
	}
}

// Clear ends a risk, if it was reported.
func (t *riskTracker) Clear(code string) {
	if t.active.Clear(code) {
		t.log.Info("a risk to the data in the store has ended", "code", code)
	}
}

// has reports whether a risk is in effect.
func (t *riskTracker) has(code string) bool { return t.active.Has(code) }

// List returns the risks, and marks those that the operator has accepted.
func (t *riskTracker) List() []status.Risk {
	return t.active.List(t.settings.current().Retention.AcceptRisks)
}

// reason implements evict.Retention.Risk.
func (t *riskTracker) reason(topic string) layout.Reason {
	switch loss, suspect := t.active.Of(topic, t.settings.current().Retention.AcceptRisks); {
	case loss && t.keys.Status().Problem != nil: // the more specific reason, which scripts know
		return status.ReasonKey
	case loss:
		return status.ReasonAtRisk
	case suspect:
		return status.ReasonInDoubt
	}
	return ""
}
