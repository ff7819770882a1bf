package keystore

import (
	"testing"

	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/testutil/texttest"
)

func TestIdentityAsSaved(t *testing.T) {
	id, err := codec.NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	for name, file := range texttest.Variants("# created: today\n" + id.String() + "\n") {
		if ids, err := parseIdentities(file); err != nil || !ids.has(id.Recipient().String()) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
