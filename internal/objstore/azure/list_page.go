package azure

import (
	"context"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/azure/wire"
)

// flatPage requests one page of the keys with a prefix. startFrom and marker may be empty.
func (s *Store) flatPage(ctx context.Context, prefix, startFrom, marker string) (wire.Listing, error) {
	pager := s.put.NewListBlobsFlatPager(&container.ListBlobsFlatOptions{
		Prefix:         optional(prefix),
		StartFrom:      optional(startFrom),
		Marker:         optional(marker),
		MaxResults:     new(int32(objstore.PageSize)),
		ResponseFormat: container.StorageResponseFormatXML, // the only format of apiVersion
	})
	resp, err := pager.NextPage(ctx)
	if err != nil {
		return wire.Listing{}, err
	}

	// The SDK decodes any XML document, and even an empty body, as a listing without keys.
	if resp.Segment == nil {
		return wire.Listing{}, errForeign
	}
	return listingOf(resp.Segment.BlobItems, resp.NextMarker), nil
}

// delimitedPage is like flatPage, but has one entry for each directory in place of its keys. Those
// entries follow the objects.
func (s *Store) delimitedPage(ctx context.Context, prefix, marker string) (wire.Listing, error) {
	pager := s.put.NewListBlobsHierarchyPager("/", &container.ListBlobsHierarchyOptions{
		Prefix:         optional(prefix),
		Marker:         optional(marker),
		MaxResults:     new(int32(objstore.PageSize)),
		ResponseFormat: container.StorageResponseFormatXML,
	})
	resp, err := pager.NextPage(ctx)
	if err != nil {
		return wire.Listing{}, err
	}
	if resp.Segment == nil {
		return wire.Listing{}, errForeign
	}

	listing := listingOf(resp.Segment.BlobItems, resp.NextMarker)
	for _, dir := range resp.Segment.BlobPrefixes {
		listing.Blobs = append(listing.Blobs, wire.Blob{Name: value(dir.Name), Directory: true})
	}
	return listing, nil
}

func listingOf(items []*container.BlobItem, next *string) wire.Listing {
	listing := wire.Listing{Next: value(next)}
	for _, item := range items {
		properties := value(item.Properties)
		resourceType := value(properties.ResourceType)

		listing.Hierarchical = listing.Hierarchical || resourceType != ""
		listing.Blobs = append(listing.Blobs, wire.Blob{
			Name:      value(item.Name),
			Size:      value(properties.ContentLength),
			Modified:  value(properties.LastModified).UTC(),
			Directory: resourceType == "directory",
		})
	}
	return listing
}
