//go:build system

package upload

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

// An unmount can interrupt the mount's claim at any request. It must not leave the claim's heartbeat,
// because a restore would then refuse the volume as in use. Before the claim, it writes nothing.
func TestUnmountDuringClaim(t *testing.T) {
	for request, claimed := int64(1), false; !claimed; request++ {
		bubble(t, func(w *world) {
			var requests atomic.Int64
			var began atomic.Bool
			w.store.SetHook(func(ctx context.Context, op, key string) error {
				if op == "put" && strings.Contains(key, "alive-") {
					began.Store(true)
				}
				if requests.Add(1) == request {
					<-ctx.Done()
				}
				return nil
			})
			w.open()
			synctest.Wait()
			owner := w.v.Owner
			claimed = owner.Err() == nil
			beforeClaim := !began.Load()

			w.halt()
			w.store.SetHook(nil)
			w.b.Manifests(manifestPace).Finish(w.t.Context())

			_, body, err := objstore.ReadSmall(w.t.Context(), w.store, owner.HeartbeatKey(1), bucket.MaxOwnerSize)
			if errors.Is(err, objstore.ErrNotFound) && !claimed {
				return
			}
			w.do(err)
			if beforeClaim {
				w.t.Errorf("request %d: an unmount before the claim has written %s", request, body)
			}

			var heartbeat bucket.Heartbeat
			w.do(json.Unmarshal(body, &heartbeat))
			if !heartbeat.Unmounted {
				w.t.Errorf("request %d: the heartbeat after the unmount is %s", request, body)
			}
		})
	}
}
