package deletion

import (
	"log/slog"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/marker"
)

// A daemon starts a week after a tombstone was written, by the machine's clock.
func TestGracePeriodAfterRestart(t *testing.T) {
	const week = 7 * 24 * time.Hour
	for name, tc := range map[string]struct{ storeBehind, due time.Duration }{
		"the store agrees":    {0, time.Second},
		"the store disagrees": {week, gracePeriod},
	} {
		t.Run(name, func(t *testing.T) {
			root, err := os.OpenRoot(t.TempDir())
			check(t, err)
			defer root.Close()
			rec := marker.Marker{Incarnation: marker.NewIncarnation(), UploadID: marker.NewUploadID()}
			check(t, root.WriteFile(backing.UploadFile(rec), nil, 0o600))
			dir, err := root.Open(".")
			check(t, err)
			defer dir.Close()
			written := time.Now()

			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(written.Add(week)))
				began := time.Now()
				c := clock.New(func() (time.Time, time.Duration) { return time.Now(), time.Since(began) })
				q := NewQueue(QueueOptions{Dir: int(dir.Fd()), Grace: gracePeriod, Clock: c, Log: slog.New(slog.DiscardHandler)})
				check(t, q.Load(nil))

				due, next := q.Due(time.Now(), 1)
				c.CompareWithStore(time.Now().Add(-tc.storeBehind), 0)
				for len(due) == 0 {
					time.Sleep(time.Until(next)) // testrules: simulated time
					due, next = q.Due(time.Now(), 1)
				}
				if waited := time.Since(began); waited > tc.due || waited < tc.due-time.Second {
					t.Errorf("the tombstone is due after %v, not %v", waited, tc.due)
				}
			})
		})
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
