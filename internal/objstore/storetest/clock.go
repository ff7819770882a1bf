package storetest

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// Deadlines checks with a fake clock that a call does not time out while it waits for its caller:
// a Put for its source, or a GetRange for its reader. It only suits stores that do not use the
// network.
func Deadlines(t *testing.T, open Open) {
	const size = 3 << 20
	for _, opts := range []objstore.PutOptions{{}, absent} {
		t.Run("put", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := open(t)
				slow := readerAt(func(b []byte, off int64) (int, error) {
					if off == 0 {
						time.Sleep(time.Hour)
					}
					return pattern(1).ReadAt(b, off)
				})

				limited := objstore.WithDeadline(s, objstore.DeadlineOptions{})
				if _, err := limited.Put(t.Context(), "d/k", source(t, size, slow), opts); err != nil {
					t.Fatal(err)
				}
				wantRange(t, s, "d/k", 0, data(1, size))
			})
		})
	}

	t.Run("get", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := open(t)
			mustPut(t, s, "d/k", data(1, size))
			r, err := objstore.WithDeadline(s, objstore.DeadlineOptions{}).GetRange(t.Context(), "d/k", 0, size)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()

			time.Sleep(time.Hour)
			if _, err := io.Copy(io.Discard, r); err != nil {
				t.Fatal(err)
			}
		})
	})
}
