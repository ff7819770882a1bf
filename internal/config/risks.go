package config

import (
	"slices"
	"strings"
)

// riskCodes lists the problem codes that restrict eviction, and that retention.accept_risks may
// therefore contain.
var riskCodes = []string{
	"identity-lost",
	"lifecycle-doubt",
	"lifecycle-loss",
	"recovery-fails",
}

// acceptRisks checks retention.accept_risks.
func (v *validator) acceptRisks(codes []string) {
	unknown := slices.ContainsFunc(codes, func(code string) bool { return !slices.Contains(riskCodes, code) })
	v.must(!unknown, "retention.accept_risks", "lists a code that is not a risk", "use any of "+strings.Join(riskCodes, ", "))
}
