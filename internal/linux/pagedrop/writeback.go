package pagedrop

import (
	"time"

	"golang.org/x/sys/unix"
)

// maxFilled limits the regions that wait for writeBack. The kernel writes further ones by itself.
const maxFilled = 4096

// writeBack starts the write-back of each region that the broker has filled, until stop is closed.
// The kernel would wait for half a minute, and tierfs would learn only then that its own reads
// starve these writes. The system call blocks while the disk's queue is full, which shows as lag.
func (d *Dropper) writeBack(stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case r := <-d.filled:
			fd, err := d.open(r)
			if err != nil {
				continue
			}
			_ = unix.SyncFileRange(fd, r.start, regionBytes, unix.SYNC_FILE_RANGE_WRITE)
			_ = unix.Close(fd)

			var lag time.Duration
			if len(d.filled) > 0 {
				lag = time.Since(r.accessed)
			}
			d.opt.WroteBack(lag)
		}
	}
}
