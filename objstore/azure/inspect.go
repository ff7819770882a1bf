package azure

import (
	"context"
	"fmt"
	"net/http"

	"github.com/dustin/go-humanize/english"

	"github.com/tierfs/tierfs/internal/base/lifecycle"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/azure/form"
)

// Inspect implements objstore.Inspector. It warns about a hierarchical namespace, immutability,
// soft delete and versioning, and skips settings that the credentials may not read. Lifecycle rules
// are not checked, because they belong to another Azure service with separate permissions.
func (s *Store) Inspect(ctx context.Context, _ string) []string {
	var warnings []string
	isTrue := func(h http.Header, name string) bool { return h.Get(name) == "true" }
	accountURL := s.containerURL() + "?restype=account&comp=properties"
	if a, _, err := s.properties(ctx, accountURL); err == nil && isTrue(a.Header, "x-ms-is-hns-enabled") {
		warnings = append(warnings, "the account has a hierarchical namespace: listings take more requests, and empty directories are left behind")
	}
	if c, _, err := s.properties(ctx, s.containerURL()+"?restype=container"); err == nil {
		if isTrue(c.Header, "x-ms-has-immutability-policy") || isTrue(c.Header, "x-ms-has-legal-hold") {
			warnings = append(warnings, "the container has an immutability policy or a legal hold: objects cannot be deleted until it ends")
		}
		if isTrue(c.Header, "x-ms-immutable-storage-with-versioning-enabled") {
			warnings = append(warnings, "the container has version-level immutability: it may be impossible to delete objects permanently")
		}
	}
	if _, body, err := s.properties(ctx, s.endpointURL+"/?restype=service&comp=properties"); err == nil {
		if days := form.ParseRetention(body); days > 0 {
			warnings = append(warnings, "soft delete is on: deleted objects are billed for "+english.Plural(days, "day", ""))
		}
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

// properties reads the properties of the account, the container or the service.
func (s *Store) properties(ctx context.Context, url string) (resp *http.Response, body []byte, err error) {
	err = objstore.RetryThrottled(ctx, func() error {
		resp, body, err = s.query(ctx, s.get, http.MethodGet, url)
		return s.failure(ctx, "inspect", "", err)
	})
	return resp, body, err
}
