//go:build system

package coldread

import (
	"os"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/loopdisk"
)

// cloudDiskAt makes the test binary serve a cloud disk in a directory.
const cloudDiskAt = "TIERFS_TEST_CLOUD_DISK"

func TestMain(m *testing.M) {
	if dir := os.Getenv(cloudDiskAt); dir != "" {
		if err := loopdisk.ServeCloud(dir); err != nil {
			panic(err)
		}
		return
	}
	if os.Getenv(bootOf) != "" {
		runBoot(os.Args[1:])
	}
	if os.Getenv(readerOf) != "" {
		runReader(os.Args[1:])
	}
	fixture.Main(m)
}
