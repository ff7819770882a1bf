package restore

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

func TestRefusesWhatHasNoEffect(t *testing.T) {
	n := newNode(t)
	n.upload(iggyPartition, 1)
	n.describe(false)
	o := n.options(t, t.TempDir())
	o.BrokerOnly = true
	if _, err := Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), "are for Kafka") {
		t.Errorf("--broker-only: %v", err)
	}
	storeManifest(n, bucket.VolumeManifestKey(catalogtest.Prefix, n.name), bucket.VolumeManifest{Volume: catalogtest.ID, Layout: layout.Generic})
	if _, err := Run(t.Context(), n.options(t, t.TempDir())); err == nil || !strings.Contains(err.Error(), "generic layout") {
		t.Errorf("the generic layout: %v", err)
	}
}
