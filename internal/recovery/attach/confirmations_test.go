package attach

import (
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

func TestConfirmationsAreReadWithoutTheManifests(t *testing.T) {
	const volumes = 3
	b := catalogtest.New(t)
	b.Synthesize(catalogtest.Large{Volumes: volumes, Replicas: 100})
	m := &catalogtest.Meter{Store: b}
	stores := []Store{{Store: bucket.Plain(m), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}}
	must(readConfirmations(t.Context(), stores, &attachplan.Plan{ID: "0123456789abcdef"}))
	if keys, bytes := m.Keys.Load(), m.Bytes.Load(); keys > 10*volumes || bytes > 1024*volumes {
		t.Errorf("%d keys were listed, and %d bytes were read", keys, bytes)
	}
}
