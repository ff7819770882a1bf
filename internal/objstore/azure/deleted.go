package azure

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"github.com/tierfs/tierfs/internal/objstore"
)

// KeepsDeleted implements objstore.Service. It lists the directory, because the settings show neither
// versioning nor that soft delete has been on. The rules that expire versions cannot be read.
func (s *Store) KeepsDeleted(ctx context.Context, dir string) ([]objstore.Kept, error) {
	service, err := properties(ctx, s, s.account.GetProperties)
	if err != nil {
		return nil, errors.New("the account's soft delete: " + explainUnread(err, "read"))
	}
	var days int32
	if policy := value(service.DeleteRetentionPolicy); value(policy.Enabled) {
		days = value(policy.Days)
	}

	var versions bool
	err = s.eachWithDeleted(ctx, dir, func(blob container.BlobItem) bool {
		if value(blob.Deleted) {
			days = max(days, value(value(blob.Properties).RemainingRetentionDays)+1) // the service rounds down
			return true
		}
		versions = value(blob.Snapshot) != "" || (value(blob.VersionID) != "" && !value(blob.IsCurrentVersion))
		return !versions
	})
	switch {
	case err != nil:
		return nil, fmt.Errorf("the container's versions and soft-deleted objects: %w", err)
	case versions:
		return []objstore.Kept{{What: objstore.NoncurrentVersions}}, nil
	case days > 0:
		return []objstore.Kept{{What: objstore.SoftDeleted, Until: time.Now().Add(objstore.Days(int64(days)))}}, nil
	}
	return nil, nil
}

// eachWithDeleted visits the blobs in the directory dir, with their versions, snapshots and
// soft-deleted copies, until visit returns false.
func (s *Store) eachWithDeleted(ctx context.Context, dir string, visit func(container.BlobItem) bool) error {
	pager := s.put.NewListBlobsFlatPager(&container.ListBlobsFlatOptions{
		Prefix:         optional(objstore.DirPrefix(dir)),
		Include:        container.ListBlobsInclude{Deleted: true, Snapshots: true, Versions: true},
		ResponseFormat: container.StorageResponseFormatXML,
	})
	for pager.More() {
		var page container.ListBlobsFlatResponse
		err := objstore.RetryThrottled(ctx, func() (err error) {
			page, err = pager.NextPage(ctx)
			if err == nil && page.Segment == nil {
				err = errForeign
			}
			return s.failure(ctx, "list", dir, err)
		})
		if err != nil {
			return err
		}
		for _, blob := range page.Segment.BlobItems {
			if !visit(value(blob)) {
				return nil
			}
		}
	}
	return nil
}
