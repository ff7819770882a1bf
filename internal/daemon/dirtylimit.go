package daemon

import (
	"math"

	"github.com/tierfs/tierfs/layout"
)

// dirtyAtClose replaces mostDirty for brokers that wait for the close of each full segment: the kernel then sends all that it has gathered of it. It begins to
// send by itself at three quarters of the limit, so with mostDirty a segment of 64 MiB was sent whole by the close, which took 80 ms.
const dirtyAtClose = 32 << 20

// dirtyRoom returns a function that gives the current cap on dirty bytes, besides the static one.
func (d *daemon) dirtyRoom() func() int64 {
	memory := memoryForDirty(d.limits, d.log)
	return func() int64 { return min(memory(), roomFor(d.volume.Broker())) }
}

// roomFor returns how many bytes the kernel may gather at most under a broker; nil: it is not known yet.
func roomFor(broker *layout.Broker) int64 {
	if broker != nil && broker.ClosesFull() {
		return dirtyAtClose
	}
	return math.MaxInt64
}
