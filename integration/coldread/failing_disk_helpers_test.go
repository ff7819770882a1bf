//go:build system

package coldread

import (
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/loopdisk"
)

// failingDiskAt makes the test binary serve a disk that can fail. Its argument is the disk's
// directory.
const failingDiskAt = "TIERFS_TEST_SICK_DISK"

// runFailingDisk serves a disk image. A line on stdin makes all requests fail, or succeed again.
func runFailingDisk(dir string) {
	var sick atomic.Bool
	do := func(_ loopdisk.Request, work func() error) error {
		if sick.Load() {
			return unix.EIO
		}
		return work()
	}
	image, err := os.OpenFile(filepath.Join(dir, "image"), os.O_RDWR, 0)
	if err == nil {
		err = loopdisk.Serve(image, filepath.Join(dir, "view"), do, func() {
			fmt.Println("ready")
			go func() { // ends with the process
				for word := ""; ; {
					if _, err := fmt.Scan(&word); err != nil {
						return
					}
					sick.Store(word == "sick")
					fmt.Println(word)
				}
			}()
		})
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}
