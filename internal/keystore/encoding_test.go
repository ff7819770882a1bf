package keystore

import (
	"testing"

	"filippo.io/age"

	"github.com/tierfs/tierfs/internal/testutil/texttest"
)

func TestIdentityAsSaved(t *testing.T) {
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	for name, file := range texttest.Variants("# created: today\n" + id.String() + "\n") {
		if ids, err := parseIdentities(file); err != nil || !ids.has(id.Recipient().String()) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
