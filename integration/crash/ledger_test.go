//go:build system

package crash

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// want is what may be under a name: nothing, or bytes that begin with least and are a beginning of most.
type want struct {
	gone        bool
	least, most []byte
}

func exactly(b []byte) want { return want{least: b, most: b} }

func (w want) allows(b []byte, there bool) bool {
	if w.gone || !there {
		return w.gone && !there
	}
	return bytes.HasPrefix(b, w.least) && bytes.HasPrefix(w.most, b)
}

// outcome is what an operation leaves under the names that it touches. Directories are names that
// end in a slash.
type outcome map[string]want

// ledger is the expected content of the volume: all acknowledged operations, and every possible
// outcome of an operation that a kill interrupted. Concurrent operations must not touch the same
// names.
type ledger struct {
	mu        sync.Mutex
	files     map[string][]byte
	uncertain []*uncertainOp
}

type uncertainOp struct {
	what     string
	outcomes []outcome
}

func newLedger() *ledger { return &ledger{files: map[string][]byte{}} }

// do runs an operation. If it succeeds, the last outcome applies. If it fails, any outcome or the
// previous state may apply. After a failure, further operations on those names are rejected until
// resolve, as if the mount had died.
func (l *ledger) do(what string, run func() error, outcomes ...outcome) error {
	d := &uncertainOp{what: what}
	l.mu.Lock()
	before := outcome{}
	for _, o := range outcomes {
		for path := range o {
			if l.isUncertain(path) {
				l.mu.Unlock()
				return fmt.Errorf("%s, with an unknown outcome for %s: %w", what, path, unix.ENOTCONN)
			}
			b, there := l.files[path]
			before[path] = want{gone: !there, least: b, most: b}
		}
	}
	d.outcomes = append([]outcome{before}, outcomes...)
	l.uncertain = append(l.uncertain, d)
	l.mu.Unlock()
	if err := run(); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.uncertain = slices.DeleteFunc(l.uncertain, func(o *uncertainOp) bool { return o == d })
	for path, w := range outcomes[len(outcomes)-1] {
		if w.gone {
			delete(l.files, path)
		} else {
			l.files[path] = w.most
		}
	}
	return nil
}

// isUncertain says whether an operation on path has failed. l.mu is held.
func (l *ledger) isUncertain(path string) bool {
	return slices.ContainsFunc(l.uncertain, func(d *uncertainOp) bool {
		_, touched := d.outcomes[0][path]
		return touched
	})
}

// of returns the bytes of a file as acknowledged. They must not be changed.
func (l *ledger) of(path string) (b []byte, there bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b, there = l.files[path]
	return b, there
}

// withPrefix lists the names that begin with prefix, sorted.
func (l *ledger) withPrefix(prefix string) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var out []string
	for path := range l.files {
		if strings.HasPrefix(path, prefix) {
			out = append(out, path)
		}
	}
	slices.Sort(out)
	return out
}

// requireCertain fails if an operation has failed.
func (l *ledger) requireCertain() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var errs []error
	for _, d := range l.uncertain {
		errs = append(errs, fmt.Errorf("unknown outcome: %s", d.what))
	}
	return errors.Join(errs...)
}

// resolve compares the files found at the wanted paths with the ledger, and records the actual
// outcome of each interrupted operation.
func (l *ledger) resolve(found map[string][]byte, of func(path string) bool) (wrong []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, d := range l.uncertain {
		wrong = append(wrong, l.decide(d, found)...)
	}
	l.uncertain = nil
	names := maps.Clone(found)
	maps.Copy(names, l.files)
	maps.DeleteFunc(names, func(path string, _ []byte) bool { return !of(path) })
	for path := range names {
		have, there := found[path]
		wanted, acknowledged := l.files[path]
		switch {
		case !there:
			wrong = append(wrong, fmt.Sprintf("%s with %d bytes is gone", path, len(wanted)))
		case !acknowledged:
			wrong = append(wrong, fmt.Sprintf("%s with %d bytes came from nowhere", path, len(have)))
		case !bytes.Equal(have, wanted):
			wrong = append(wrong, fmt.Sprintf("%s has %d bytes, acknowledged were %d; they differ at %d", path, len(have), len(wanted), differ(have, wanted)))
		}
	}
	slices.Sort(wrong)
	return wrong
}

func (l *ledger) decide(d *uncertainOp, found map[string][]byte) (wrong []string) {
	matches := slices.ContainsFunc(d.outcomes, func(o outcome) bool {
		for path, w := range o {
			if b, there := found[path]; !w.allows(b, there) {
				return false
			}
		}
		return true
	})
	if !matches {
		wrong = append(wrong, d.what+" is neither done nor not done")
	}
	for _, o := range d.outcomes {
		for path := range o {
			if b, there := found[path]; there {
				l.files[path] = b
			} else {
				delete(l.files, path)
			}
		}
	}
	return wrong
}

func differ(a, b []byte) int {
	n := min(len(a), len(b))
	for i := range n {
		if a[i] != b[i] {
			return i
		}
	}
	return n
}
