package azure

import (
	"context"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/tierfs/tierfs/internal/objstore"
)

// Inspect warns about replication between regions, a hierarchical namespace, immutability,
// soft delete and versioning. unread names the billed settings that could not be read, each with the
// reason. Lifecycle rules belong to another Azure service with separate permissions.
func (s *Store) Inspect(ctx context.Context, _ string) (warnings, unread []string) {
	account, err := properties(ctx, s, s.head.GetAccountInfo)
	if err != nil {
		unread = append(unread, "the account's replication between regions (it is on by default, and bills each uploaded byte) "+
			"and hierarchical namespace: "+explainUnread(err, "getInfo/action"))
	}
	if sku := string(value(account.SKUName)); strings.HasSuffix(sku, "GRS") || strings.HasSuffix(sku, "GZRS") {
		warnings = append(warnings, "the account is geo-redundant ("+sku+"): replication between regions bills each uploaded byte, "+
			"which can cost more than tiering saves; prefer Standard_ZRS")
	}
	if value(account.IsHierarchicalNamespaceEnabled) {
		warnings = append(warnings, "the account has a hierarchical namespace: listings take more requests, and empty directories are left behind")
	}

	container, _ := properties(ctx, s, s.head.GetProperties) // the probe has shown that it can delete
	if value(container.HasImmutabilityPolicy) || value(container.HasLegalHold) {
		warnings = append(warnings, "the container has an immutability policy or a legal hold: objects cannot be deleted until it ends")
	}
	if value(container.IsImmutableStorageWithVersioningEnabled) {
		warnings = append(warnings, "the container has version-level immutability: it may be impossible to delete objects permanently")
	}

	service, err := properties(ctx, s, s.account.GetProperties)
	if err != nil {
		unread = append(unread, "the account's soft delete: "+explainUnread(err, "read"))
	}
	softDelete := value(service.DeleteRetentionPolicy)
	days := int(value(softDelete.Days))
	if value(softDelete.Enabled) && days > 0 {
		warnings = append(warnings, "soft delete is on: deleted objects are billed for "+english.Plural(days, "day", "")+
			", which adds the uploads of that time to the bill; `tierfs estimate DIR` shows them")
	}

	if s.versioned.Load() {
		warnings = append(warnings, "the account has blob versioning: deleted objects are billed until a lifecycle rule deletes previous versions "+
			"(tierfs cannot see whether there is such a rule)")
	}
	return warnings, unread
}

// explainUnread describes a failed read of the account's settings, which needs an action that the
// role for the data does not have.
func explainUnread(err error, action string) string {
	advice := "allow the action Microsoft.Storage/storageAccounts/blobServices/" + action + " on the account"
	return strings.Replace(err.Error(), assignRole, advice, 1)
}

// LifecycleRules always fails, so that tierfs reports the rules as not checked.
func (s *Store) LifecycleRules(context.Context) ([]objstore.LifecycleRule, error) {
	return nil, fmt.Errorf("%w: Azure serves lifecycle rules only through its management API", objstore.ErrUnsupported)
}

// properties reads the properties of the account, the container or the service with one of the
// SDK's methods. The response is empty if they cannot be read.
func properties[O, R any](ctx context.Context, s *Store, get func(context.Context, *O) (R, error)) (resp R, err error) {
	err = objstore.RetryThrottled(ctx, func() (err error) {
		resp, err = get(ctx, nil)
		return s.failure(ctx, "inspect", "", err)
	})
	return resp, err
}

// PermissionName implements objstore.Service with the data actions of Azure's roles. The
// permission to read blobs includes listing them.
func (s *Store) PermissionName(r objstore.Permission) string {
	return "Microsoft.Storage/storageAccounts/blobServices/containers/blobs/" + map[objstore.Permission]string{
		objstore.PermissionPut: "write", objstore.PermissionGet: "read", objstore.PermissionList: "read", objstore.PermissionDelete: "delete",
	}[r]
}
