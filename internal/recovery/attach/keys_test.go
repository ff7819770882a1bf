package attach

import (
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachdir"
)

func TestSegmentsOfOtherKeysCountAsCopied(t *testing.T) {
	storeWith := func(keys ...*codec.Key) Store { return Store{Store: bucket.New(nil, codec.StaticKeys(keys))} }
	key, other := must(codec.NewKey()), must(codec.NewKey())
	g := &generator{Options: Options{Source: storeWith(key)}}
	g.target.Stores = []Store{storeWith(other, key)}
	if !g.sharesKeys(t.Context()) {
		t.Error("the target has the source's key")
	}
	g.target.Stores = append(g.target.Stores, storeWith(other))
	if g.sharesKeys(t.Context()) {
		t.Error("one of the target's stores lacks the source's key")
	}

	d := &draft{logs: []resolved{{Range: attachdir.Range{Shared: 10, Unencrypted: 3, Private: 1}}}}
	d.copyEncrypted()
	if r := d.logs[0]; r.Shared != 3 || r.Private != 8 {
		t.Errorf("%d bytes are referenced, and %d are copied", r.Shared, r.Private)
	}
}
