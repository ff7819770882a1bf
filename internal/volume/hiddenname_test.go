package volume

import (
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/metrics/status"
)

// A directory that version 1 does not see is not tiered, because its remote segments would be
// orphaned after a downgrade and an upgrade.
func TestPartitionsThatVersion1DoesNotSee(t *testing.T) {
	bubble(t, testPartitionsThatVersion1DoesNotSee)
}

func testPartitionsThatVersion1DoesNotSee(t *testing.T) {
	w := newWorld(t, 0)
	for _, dir := range []string{".tierfs-orders-0", "orders-0"} {
		w.mkdir(dir)
		next := uint64(0)
		for range 2 {
			w.addSegment(dir, &next)
		}
	}
	w.write("recovery-point-offset-checkpoint", []byte("0\n2\norders 0 1000000\n.tierfs-orders 0 1000000\n"))
	w.write("replication-offset-checkpoint", []byte("0\n2\norders 0 1000000\n.tierfs-orders 0 1000000\n"))
	w.reopen()
	if got := w.partition(".tierfs-orders-0").Reason(); got != status.ReasonHiddenName {
		t.Errorf("reason %q", got)
	}
	w.wantRefused(w.upload(".tierfs-orders-0", 0), status.ReasonHiddenName)
	w.do(w.upload("orders-0", 0))
	w.do(w.evict("orders-0", 0))
	w.wantContent(w.dir(".tierfs-orders-0"), name(0), w.logs[0])
	for path, want := range map[string]bool{
		".": false, "t-0": false, "a.remote.b-0": false, "streams/1/.tierfs": true, "logs.remote/t-0": true, "logs/t.uploaded": true, ".tierfsx/t-0": true,
	} {
		if got := backing.HiddenPath(path); got != want {
			t.Errorf("%s: hidden %v", path, got)
		}
	}
}
