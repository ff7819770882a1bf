package doctor

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

// diagnoseInodes finds the lack of inodes that the status of a mount would report.
func diagnoseInodes(c *config.Config) []Diagnosis {
	fd, err := unix.Open(c.Mount.Source, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil // other checks report a directory or a disk that fails
	}
	defer unix.Close(fd)

	space, _ := linux.SpaceOf(fd)
	disk := status.Disk{Inodes: space.Inodes, FreeInodes: space.FreeInodes, HighPercent: c.Retention.DiskHighPercent}
	if !disk.InodesHigh() && !disk.OutOfInodes() {
		return nil
	}
	finding := fmt.Sprintf("the disk has only %d of %d inodes free", disk.FreeInodes, disk.Inodes)
	return []Diagnosis{{Finding: finding, Fix: health.MoreInodes, Warning: !disk.OutOfInodes()}}
}
