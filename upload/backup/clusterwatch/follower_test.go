package clusterwatch

import (
	"context"
	"crypto/rand"
	"fmt"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// A new topic makes a copy of the state due in every interval.
func TestCopiesOfALargeStateAreLimited(t *testing.T) {
	inWorld(t, func(w *world) {
		w.next()
		large := *w.state
		for range 20_000 {
			large.ACLs = append(large.ACLs, clusterstate.ACL{Principal: rand.Text()})
		}
		key := bucket.ClusterStateKey("", "v")
		var downloaded int
		w.store.SetHook(func(_ context.Context, op, read string) error {
			if b, _ := w.store.Bytes(key); op == "get" && read == key {
				downloaded += len(b)
			}
			return nil
		})
		follower := w.mount("f")
		const intervals = 6
		for i := range intervals {
			w.create(fmt.Sprint("new-", i), "1")
			w.rounds(w.Watcher)
			w.do(clusterstate.Write(w.t.Context(), bucket.Plain(w.store), "", "v", &large))
			follower.round(w.t.Context())
		}
		if b, _ := w.store.Bytes(key); downloaded < 2*len(b) || downloaded > len(b)+intervals*CopyRate {
			w.t.Errorf("the follower has downloaded %d bytes of a state of %d", downloaded, len(b))
		}
	})
}
