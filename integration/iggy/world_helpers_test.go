//go:build system

package iggy

import "github.com/tierfs/tierfs/integration/internal/iggyserver"

// runLifecycle performs all of a server's operations on a topic, and rereads the topic repeatedly. between
// is called before each change.
func (w *world) runLifecycle(between func()) {
	w.t.Helper()
	w.do(iggyserver.Request{Do: "create", Topic: 1})
	w.send(1, 9500)
	between()
	w.wantAll(1, 0, 9500)
	w.restart()
	w.wantAll(1, 0, 9500)
	w.do(iggyserver.Request{Do: "retain", Topic: 1, Count: 5})
	oldest := w.oldest(1)
	w.wantAll(1, oldest, 9500)
	if simulated { // a real server does this only in a cluster
		between()
		w.do(iggyserver.Request{Do: "transfer", Topic: 1})
		w.wantAll(1, oldest, 9500)
	}
	between()
	w.recreate(1)
	w.wantAll(1, 0, 0)
	w.send(1, 3500)
	between()
	w.wantAll(1, 0, 3500)
}
