package daemon

import (
	"math"

	"github.com/tierfs/tierfs/layout"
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
