package bench

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestPartitionIsNoScratchDirectory(t *testing.T) {
	dir := t.TempDir()
	partition := filepath.Join(dir, "orders-0")
	if err := os.Mkdir(partition, 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := inspect(partition); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "meta.properties"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := inspect(partition); err == nil || !strings.Contains(err.Error(), "inside the Kafka log directory") {
		t.Errorf("got %v", err)
	}
}
