package backing

import (
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
)

// BrokerOf returns the broker of the given kind. If kind is empty, it detects the broker from the
// names in the backing directory, and returns nil if they do not identify a broker yet.
func BrokerOf(root int, kind layout.Kind, quiet time.Duration) (*layout.Broker, error) {
	if kind == "" {
		var ok bool
		if kind, ok = layout.Detect(func(dir string) ([]string, error) { return visibleNames(root, dir) }); !ok {
			return nil, nil
		}
	}
	return layout.Find(kind, quiet)
}

// visibleNames lists dir, which is relative to root, as the broker sees it.
func visibleNames(root int, dir string) ([]string, error) {
	if dir == "" {
		dir = "."
	}
	fd, err := openDir(root, dir)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	names, err := linux.Names(fd)
	if err != nil {
		return nil, err
	}
	out := names[:0]
	for _, n := range names {
		if vis, ok := visibleIn(fd, dir == ".", n); ok {
			out = append(out, vis)
		}
	}
	return out, nil
}
