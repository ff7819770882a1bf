//go:build system

package iggy

import "github.com/tierfs/tierfs/integration/internal/iggyserver"

// runLifecycle performs all of a server's operations on a topic, and rereads the topic repeatedly. between
// is called before each change.
func (w *world) runLifecycle(between func()) {
	w.t.Helper()
	w.do(iggyserver.Request{Do: "create", Topic: 1})
	w.send(1, 9000)
	between()
	w.wantAll(1, 0, 9000)
	w.restart()
	w.wantAll(1, 0, 9000)
	w.do(iggyserver.Request{Do: "retain", Topic: 1, Count: 5})
	oldest := w.oldest(1)
	w.wantAll(1, oldest, 9000)
	if simulated { // a real server does this only in a cluster
		w.do(iggyserver.Request{Do: "backup", Topic: 1})
		w.do(iggyserver.Request{Do: "restore", Topic: 1})
		w.wantAll(1, oldest, 9000)
		between()
		w.do(iggyserver.Request{Do: "transfer", Topic: 1})
		w.wantAll(1, oldest, 9000)
	}
	between()
	w.do(iggyserver.Request{Do: "purge", Topic: 1})
	w.wantAll(1, 0, 0)
	w.send(1, 3000)
	between()
	w.wantAll(1, 0, 3000)
	w.do(iggyserver.Request{Do: "delete", Topic: 1})
	w.do(iggyserver.Request{Do: "create", Topic: 1})
	w.send(1, 1000)
	w.wantAll(1, 0, 1000)
}
