package bucketfs

import (
	"testing"

	"github.com/tierfs/tierfs/internal/archive/catalog/catalogtest"
)

func TestTwoClustersWithOneID(t *testing.T) {
	wantErrorText(t, newView(t, catalogtest.TwoClusters(t), Options{}).refresh(t.Context()), "cluster-id-shared")
}
