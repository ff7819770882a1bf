package storetest

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/objstore"
)

// Deadlines checks with a fake clock that calls fail after their deadline, and not before. It only
// suits stores that do not use the network.
func Deadlines(t *testing.T, open Open) {
	const size = 3 << 20
	// takes is the delay in reading the source of a Put, or before reading the body of a GetRange.
	for _, c := range []struct {
		name  string
		takes time.Duration
		late  bool
	}{{"in_time", 4 * time.Second, false}, {"late", 400 * time.Second, true}} {
		check := func(t *testing.T, what string, err error) {
			t.Helper()
			if c.late {
				wantErr(t, what, err, objstore.ErrTransient)
			} else if err != nil {
				t.Fatalf("%s: %v", what, err)
			}
		}
		for _, opts := range []objstore.PutOptions{{}, absent} {
			t.Run("put_"+c.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := open(t)
					slow := readerAt(func(b []byte, off int64) (int, error) {
						if off == 0 {
							time.Sleep(c.takes)
						}
						return pattern(1).ReadAt(b, off)
					})
					limited := objstore.WithDeadline(s, objstore.DeadlineOptions{})
					check(t, "put", limited.Put(t.Context(), "d/k", source(t, size, slow), opts))
					if c.late {
						wantMissing(t, s, "d/k")
					} else {
						wantRange(t, s, "d/k", 0, data(1, size))
					}
				})
			})
		}
		t.Run("get_"+c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := open(t)
				mustPut(t, s, "d/k", data(1, size))
				r, err := objstore.WithDeadline(s, objstore.DeadlineOptions{}).GetRange(t.Context(), "d/k", 0, size)
				if err != nil {
					t.Fatal(err)
				}
				defer r.Close()
				time.Sleep(c.takes)
				_, err = io.Copy(io.Discard, r)
				check(t, "read", err)
			})
		})
	}
}
