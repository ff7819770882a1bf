// Package clusterwatch periodically reads a cluster's state through Kafka's Admin API, and saves it
// in the store.
package clusterwatch

import (
	"sync"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/clusterstate"
)

// Watcher keeps the latest state of a cluster. A nil Watcher stands for a mount without a
// connection to Kafka.
type Watcher struct {
	latest atomic.Pointer[clusterstate.State]

	mu          sync.Mutex // guards the fields below
	subscribers []func(*clusterstate.State)
}

// Latest returns the last state that this process has read from Kafka, or nil if there is none. It
// never waits. Without backups, the state has only topics and their settings.
func (w *Watcher) Latest() *clusterstate.State {
	if w == nil {
		return nil
	}
	return w.latest.Load()
}

// Subscribe registers a function that the watcher calls with each new result of [Watcher.Latest],
// whether or not the cluster has changed. The function delays the next capture while it runs.
func (w *Watcher) Subscribe(f func(*clusterstate.State)) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.subscribers = append(w.subscribers, f)
}
