package objstore

import (
	"context"
	"slices"

	"github.com/tierfs/tierfs/internal/base/lifecycle"
)

// inspect adds the warnings about the bucket's settings to the report. announced has the lifecycle
// rules that the store has announced for the scratch object.
func (p *probe) inspect(ctx context.Context, s Store, announced []lifecycle.Rule) {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	if i, ok := s.(Inspector); ok {
		p.report.Warnings = i.Inspect(ctx, p.prefix)
	}
	reader, ok := s.(lifecycle.Reader)
	if !ok {
		return
	}
	_, err := reader.LifecycleRules(ctx)
	if err == nil {
		return
	}
	p.report.NotChecked = append(p.report.NotChecked, "the bucket's lifecycle rules: "+err.Error())
	for _, rule := range announced {
		if !slices.Contains(p.report.Warnings, rule.Warning()) {
			p.report.Warnings = append(p.report.Warnings, rule.Warning())
		}
	}
}
