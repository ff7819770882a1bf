package drill

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/recovery/attach"
)

func TestTwoClustersWithOneID(t *testing.T) {
	source := attach.Store{Store: bucket.Plain(catalogtest.TwoClusters(t)), URL: "s3://bucket/p", Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}
	if r := Run(t.Context(), Options{Source: source}); !strings.Contains(r.Error, "cluster-id-shared") {
		t.Errorf("got %+v", r)
	}
}
