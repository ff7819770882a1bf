package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/tierfs/tierfs/internal/volume/retention"
	"github.com/tierfs/tierfs/metrics/status"
)

// Risks is the set of a mount's current risks, at most one for each code. Its methods are safe for
// concurrent use. The zero value is ready to use.
type Risks struct {
	mu     sync.Mutex
	byCode map[string]status.Risk
}

// Report adds a risk, or replaces the one with the same code. It sets Loss from the code,
// and Since from the first report, and returns whether the risk is new.
func (r *Risks) Report(risk status.Risk) (isNew bool) {
	risk.Topics = slices.Sorted(slices.Values(risk.Topics))
	risk.Loss = risk.Code == "identity-lost" || risk.Code == "lifecycle-loss"

	r.mu.Lock()
	defer r.mu.Unlock()
	before, known := r.byCode[risk.Code]
	risk.Since = before.Since
	if !known {
		risk.Since = time.Now()
	}
	if r.byCode == nil {
		r.byCode = map[string]status.Risk{}
	}
	r.byCode[risk.Code] = risk
	return !known
}

// Clear removes the risk with a code, and returns whether there was one.
func (r *Risks) Clear(code string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, known := r.byCode[code]
	delete(r.byCode, code)
	return known
}

// Has reports whether there is a risk with a code, even an accepted one.
func (r *Risks) Has(code string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, known := r.byCode[code]
	return known
}

// List returns the risks sorted by code. accepted is the setting retention.accept_risks.
func (r *Risks) List(accepted []string) (list []status.Risk) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, code := range slices.Sorted(maps.Keys(r.byCode)) {
		risk := r.byCode[code]
		risk.Accepted = slices.Contains(accepted, code)
		list = append(list, risk)
	}
	return list
}

// Of reports whether a topic is affected by a known loss, and by a doubt. It ignores the risks whose
// codes are accepted.
func (r *Risks) Of(topic string, accepted []string) (loss, suspect bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for code, risk := range r.byCode {
		_, listed := slices.BinarySearch(risk.Topics, topic)
		if (listed || len(risk.Topics) == 0) && !slices.Contains(accepted, code) {
			loss, suspect = loss || risk.Loss, suspect || !risk.Loss
		}
	}
	return loss, suspect
}

// riskRule returns the rule that reports the risk with a code.
func riskRule(code string, severity status.Severity) rule {
	return rule{code, severity, func(m mount) finding {
		i := slices.IndexFunc(m.Risks, func(r status.Risk) bool { return r.Code == code && !r.Accepted })
		if i < 0 {
			return finding{}
		}
		r := m.Risks[i]
		return finding{
			problem: r.Problem + "; " + m.effectOf(r), detail: r.Detail, since: r.Since,
			fix: fmt.Sprintf("%s; to evict despite the risk, add %q to retention.accept_risks", r.Fix, code),
		}
	}}
}

// effectOf says how a risk restricts eviction.
func (m mount) effectOf(r status.Risk) string {
	eviction := "eviction"
	if len(r.Topics) > 0 {
		eviction += " of " + abbreviateNames(r.Topics)
	}
	if r.Loss {
		return eviction + " has stopped, and " + m.whenFull()
	}
	return fmt.Sprintf("%s is suspended until the disk is %d %% full", eviction, retention.PressurePercent(m.Disk.HighPercent))
}

// whenFull estimates when the disk will be full.
func (m mount) whenFull() string {
	const year = 365 * 24 * 3600
	d := m.Disk
	switch {
	case d.Full:
		return "the disk is full"
	case d.Growth <= 0 || d.Available/d.Growth > year:
		return fmt.Sprintf("the disk will be full after another %s (it is hardly growing now)", size(d.Available))
	}
	full := m.now.Add(time.Duration(d.Available/d.Growth+1) * time.Second)
	return fmt.Sprintf("the disk will be full in about %s (%s free, growing by %s/s)",
		strings.TrimSpace(humanize.RelTime(m.now, full, "", "")), size(d.Available), size(d.Growth))
}

// riskAccepted finds the risks that the operator has accepted. They remain a warning, because the
// data is no safer for that.
func riskAccepted(m mount) finding {
	var problems, fixes []string
	for _, r := range m.Risks {
		if r.Accepted {
			problems = append(problems, r.Problem)
			fixes = append(fixes, r.Fix)
		}
	}
	if len(problems) == 0 {
		return finding{}
	}
	return finding{
		problem: "eviction continues because of retention.accept_risks, although " + strings.Join(problems, ", and "),
		fix:     strings.Join(fixes, "; "),
	}
}
