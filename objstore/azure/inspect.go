package azure

import (
	"context"
	"fmt"

	"github.com/dustin/go-humanize/english"

	"github.com/tierfs/tierfs/internal/base/lifecycle"
	"github.com/tierfs/tierfs/objstore"
)

// Inspect implements objstore.Inspector. It warns about a hierarchical namespace, immutability,
// soft delete and versioning, and skips settings that the credentials may not read. Lifecycle rules
// are not checked, because they belong to another Azure service with separate permissions.
func (s *Store) Inspect(ctx context.Context, _ string) []string {
	var warnings []string
	account := properties(ctx, s, s.head.GetAccountInfo)
	if value(account.IsHierarchicalNamespaceEnabled) {
		warnings = append(warnings, "the account has a hierarchical namespace: listings take more requests, and empty directories are left behind")
	}

	container := properties(ctx, s, s.head.GetProperties)
	if value(container.HasImmutabilityPolicy) || value(container.HasLegalHold) {
		warnings = append(warnings, "the container has an immutability policy or a legal hold: objects cannot be deleted until it ends")
	}
	if value(container.IsImmutableStorageWithVersioningEnabled) {
		warnings = append(warnings, "the container has version-level immutability: it may be impossible to delete objects permanently")
	}

	service := properties(ctx, s, s.account.GetProperties)
	softDelete := value(service.DeleteRetentionPolicy)
	days := int(value(softDelete.Days))
	if value(softDelete.Enabled) && days > 0 {
		warnings = append(warnings, "soft delete is on: deleted objects are billed for "+english.Plural(days, "day", ""))
	}

	if s.versioned.Load() {
		warnings = append(warnings, "the account has blob versioning: deleted objects are billed until a lifecycle rule deletes previous versions "+
			"(tierfs cannot see whether there is such a rule)")
	}
	return warnings
}

// LifecycleRules always fails, so that tierfs reports the rules as not checked.
func (s *Store) LifecycleRules(context.Context) ([]lifecycle.Rule, error) {
	return nil, fmt.Errorf("%w: Azure serves lifecycle rules only through its management API", objstore.ErrUnsupported)
}

// properties reads the properties of the account, the container or the service with one of the
// SDK's methods. The response is empty if they cannot be read.
func properties[O, R any](ctx context.Context, s *Store, get func(context.Context, *O) (R, error)) (resp R) {
	_ = objstore.RetryThrottled(ctx, func() (err error) {
		resp, err = get(ctx, nil)
		return s.failure(ctx, "inspect", "", err)
	})
	return resp
}
