package objstore

import (
	"context"
	"slices"
)

// Inspector is a store that can report settings which conflict with tierfs, such as a lifecycle rule
// that expires objects.
type Inspector interface {
	// Inspect returns one line for each such setting. unread names the billed settings that could not
	// be read, each with the reason.
	Inspect(ctx context.Context, prefix string) (warnings, unread []string)
}

// Service is the client of a storage service. Unlike a directory, its bucket has settings and
// permissions.
type Service interface {
	Store
	Inspector
	LifecycleReader
	// KeepsDeleted returns what the bucket keeps of the deleted objects in the directory dir. The
	// error names the setting that could not be read, and any missing permission.
	KeepsDeleted(ctx context.Context, dir string) ([]Kept, error)
	// PermissionName returns the service's name for a permission, such as s3:PutObject.
	PermissionName(p Permission) string
}

// inspect adds the warnings about the bucket's settings to the report.
func (p *probe) inspect(ctx context.Context, s Store) {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	if i, ok := s.(Inspector); ok {
		p.report.Warnings, p.report.NotChecked = i.Inspect(ctx, p.prefix)
	}

	reader, ok := s.(LifecycleReader)
	if !ok {
		return
	}
	_, err := reader.LifecycleRules(ctx)
	if err == nil {
		return
	}
	p.report.NotChecked = append(p.report.NotChecked, "the bucket's lifecycle rules: "+err.Error())
	for _, rule := range p.announced {
		if rule != nil && !slices.Contains(p.report.Warnings, rule.Warning()) {
			p.report.Warnings = append(p.report.Warnings, rule.Warning())
		}
	}
}
