package doctor

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/config"
)

func TestCachePathWithOtherContent(t *testing.T) {
	var c config.Config
	c.Cache.Path = t.TempDir()
	if found := diagnoseCache(&c); found != nil {
		t.Errorf("an empty directory: %+v", found)
	}

	if err := os.WriteFile(filepath.Join(c.Cache.Path, "notes"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if found := diagnoseCache(&c); len(found) != 1 || found[0].Warning || !strings.Contains(found[0].Fix, "notes") {
		t.Errorf("a directory with a file: %+v", found)
	}
}
