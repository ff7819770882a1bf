package bucketfs

import (
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

func TestTwoClustersWithOneID(t *testing.T) {
	wantErrorText(t, newView(t, bucket.Plain(catalogtest.TwoClusters(t)), Options{}).refresh(t.Context()), "cluster-id-shared")
}
