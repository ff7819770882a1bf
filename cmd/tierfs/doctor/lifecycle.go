package doctor

import (
	"context"
	"slices"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/objstore"
)

// diagnoseBucket returns what a probe has found out about the bucket's settings. It omits the
// lifecycle rules that a running mount knows: the mount compares them with the topics' retention,
// and reports a problem itself.
func diagnoseBucket(ctx context.Context, c *config.Config, runDir string, report objstore.Report) (found []Diagnosis) {
	judged := judgedRules(ctx, c, runDir)
	for _, warning := range report.Warnings {
		rule, isRule := objstore.LifecycleRuleOf(warning)
		if !isRule || !slices.Contains(judged, rule) {
			found = append(found, Diagnosis{Finding: "store: " + warning, Fix: "see docs/reference/stores.md", Warning: true})
		}
	}
	for _, what := range report.NotChecked {
		found = append(found, Diagnosis{Finding: what, NotChecked: true})
	}
	return found
}

// judgedRules returns the lifecycle rules that the directory's mount knows, if it is mounted.
func judgedRules(ctx context.Context, c *config.Config, runDir string) []string {
	if c.Mount.Source == "" {
		return nil
	}
	client, _, err := admin.Connect(runDir, c.Mount.Source)
	if err != nil {
		return nil
	}
	s, err := client.LastStatus(ctx, false)
	if err != nil || s.Lifecycle == nil {
		return nil
	}
	return s.Lifecycle.Rules
}
