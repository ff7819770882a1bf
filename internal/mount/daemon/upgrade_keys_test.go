package daemon

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/store/keystore"
)

// A key check that times out does not claim that the key is in danger.
func TestKeyCheckTimeout(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "t-0"), 0o700); err != nil {
		t.Fatal(err)
	}
	root, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	if err := checkKeysLoad(t.Context(), keystore.Settings{DecryptOnly: true}, nil, int(root.Fd())); err != nil {
		t.Errorf("without encrypted segments: %v", err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for want, s := range map[string]keystore.Settings{
		"reading the identity takes longer": {IdentityCommand: "true"},
		"encrypted segments takes longer":   {DecryptOnly: true},
	} {
		got := message(keysRefusal(checkKeysLoad(ended, s, nil, int(root.Fd()))))
		if !strings.Contains(got, want) || !strings.Contains(got, "--skip-key-check") || strings.Contains(got, "last copy") {
			t.Errorf("want a timeout with %q, got %q", want, got)
		}
	}
}
