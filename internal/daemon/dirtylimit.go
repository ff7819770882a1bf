package daemon

import (
	"math"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux/cgroup"
)

// dirtyAtClose replaces maxDirtyCap for brokers that wait for the close of each full segment,
// because a close writes back all dirty pages of the file. The kernel starts background write-back
// only at three quarters of the cap. With maxDirtyCap, the close therefore wrote back a whole
// segment of 64 MiB, which took 80 ms.
const dirtyAtClose = 32 << 20

// dirtyLimit returns a function that gives the current cap on dirty bytes, which applies in
// addition to the static cap.
func (d *daemon) dirtyLimit() func() int64 {
	memory := memoryForDirty(d.memory.watcher, d.log)
	return func() int64 { return min(memory(), brokerDirtyLimit(d.volume.Table.Broker())) }
}

// brokerDirtyLimit returns the cap on dirty bytes that suits a broker. broker is nil if the layout
// has not been detected yet.
func brokerDirtyLimit(broker *layout.Broker) int64 {
	if broker != nil && broker.ClosesFull() {
		return dirtyAtClose
	}
	return math.MaxInt64
}

// maxRaisedCap replaces maxDirtyCap on a mount with many active partitions.
const maxRaisedCap = 1 << 30

// maxRaisedDirty returns [fs.Options.MaxRaisedDirty]. current is the result of dirtyLimit. The
// kernel charges dirty pages to the writer's cgroup, which need not be the daemon's.
func maxRaisedDirty(current func() int64, limitOf func(thread uint32) (cgroup.MemoryLimit, error)) func(uint32) int64 {
	var broker *cgroup.MemoryLimit
	return func(writer uint32) int64 {
		// The last limit stays if the thread has exited. A broker in another PID namespace may have any limit.
		if limit, err := limitOf(writer); err == nil {
			broker = &limit
		}
		if broker == nil {
			return 0
		}

		most := min(maxRaisedCap, current())
		if broker.Bytes == 0 {
			return most
		}
		left, err := broker.ForCache()
		if err != nil {
			return 0
		}
		return min(most, left/dirtyMemoryDivisor)
	}
}
