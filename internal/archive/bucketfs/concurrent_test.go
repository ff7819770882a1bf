package bucketfs

import (
	"testing"

	"github.com/tierfs/tierfs/internal/archive/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/format/bucket"
)

func TestTwoClustersWithOneID(t *testing.T) {
	wantErrorText(t, newView(t, bucket.Plain(catalogtest.TwoClusters(t)), Options{}).refresh(t.Context()), "cluster-id-shared")
}
