//go:build ci

package volume

import "testing"

// The operations with which the broker frees space work on a full disk.
func TestFullDiskTakesDeletions(t *testing.T) {
	w := newFullWorld(t, 60, 60, 60)
	remote, uploaded, local := w.starts[:60], w.starts[60:120], w.starts[120:180]
	w.fillDisk()
	d := w.dir("t-0")
	w.do(empty(first)(w.world)) // truncation of a remote segment
	if got, err := w.content(d, name(remote[0])); err != nil || len(got) != 0 {
		t.Errorf("truncated it has %d bytes, %v", len(got), err)
	}
	if err := w.mutate(d, name(uploaded[0]), Mutation{Kind: Truncate, Size: 5000}, truncate(5000)); err != nil {
		t.Errorf("truncation of an uploaded segment: %v", err)
	}
	w.logs[uploaded[0]] = w.logs[uploaded[0]][:5000]
	w.wantContent(d, name(uploaded[0]), w.logs[uploaded[0]])
	w.write("fill-4096", nil) // the broker's own directory may have to grow
	for _, all := range [][]uint64{remote[1:], uploaded[1:], local} {
		for _, start := range all {
			w.do(w.v.Namespace.Rename(d, name(start), d, name(start)+".deleted", 0))
		}
	}
	w.fillDisk()
	for _, all := range [][]uint64{remote[1:], uploaded[1:], local} {
		for _, start := range all {
			w.do(w.v.Namespace.Unlink(d, name(start)+".deleted"))
		}
	}
	if free := w.freed(); free < 100*4 {
		t.Errorf("%d blocks are free afterwards", free)
	}
	w.empty("t-0")
	w.collectAll()
	if got := w.logObjects(); len(got) != 0 {
		t.Errorf("the store has %v", got)
	}
}
