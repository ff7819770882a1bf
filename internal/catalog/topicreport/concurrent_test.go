package topicreport

import (
	"errors"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

func TestOffsetsOfTwoClustersWithOneID(t *testing.T) {
	store := catalog.Options{Store: bucket.Plain(catalogtest.TwoClusters(t)), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}
	if _, err := SavedOffsets(t.Context(), store, OffsetQuery{}); !errors.Is(err, catalog.ErrClusterIDShared) {
		t.Errorf("got %v", err)
	}
}
