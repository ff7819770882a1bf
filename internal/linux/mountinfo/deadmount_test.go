package mountinfo

import (
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// Only a closed connection makes a mount dead. A slow or failing daemon does not.
func TestProbe(t *testing.T) {
	for _, c := range []struct {
		delay time.Duration
		err   error
		want  State
	}{
		{0, nil, Served},
		{0, unix.EIO, Served},
		{0, unix.ENOTCONN, Dead},
		{0, unix.ECONNABORTED, Dead},
		{time.Minute, unix.ENOTCONN, Hung},
	} {
		synctest.Test(t, func(t *testing.T) {
			got := probe(func(*unix.Statfs_t) error {
				time.Sleep(c.delay)
				return c.err
			}, time.Second)
			if got != c.want {
				t.Errorf("%v after %v: state %d, want %d", c.err, c.delay, got, c.want)
			}
			time.Sleep(c.delay) // lets the call end
		})
	}
}
