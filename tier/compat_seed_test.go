//go:build ci

package tier

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// A Planting has no mode, so Plant must supply the one that fits.
func TestPlantChoosesTheMode(t *testing.T) {
	root, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()

	v, err := Open(t.Context(), Options{Root: int(root.Fd())})
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()

	for name, attach := range map[string]backing.Attachment{"replica-0": {}, "attached-0": {Plan: "p"}} {
		if err := os.Mkdir(filepath.Join(root.Name(), name), 0o755); err != nil {
			t.Fatal(err)
		}

		// Only a valid request gets as far as the directory that is in its way.
		err := v.Plant(t.Context(), Planting{Name: name, Manifest: &storefmt.Manifest{}, Attach: attach})
		if !errors.Is(err, seed.ErrExists) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
