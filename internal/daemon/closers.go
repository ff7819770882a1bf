package daemon

import (
	"errors"
	"slices"
)

// closerStack has the functions that close components, in the order of opening.
type closerStack []func() error

func (s *closerStack) push(f func() error) { *s = append(*s, f) }

// closeLast closes the component that was opened last.
func (s *closerStack) closeLast() error {
	last := len(*s) - 1
	f := (*s)[last]
	*s = (*s)[:last]
	return f()
}

// closeAll closes all components in reverse order.
func (s *closerStack) closeAll() error {
	var errs []error
	for _, f := range slices.Backward(*s) {
		errs = append(errs, f())
	}
	*s = nil
	return errors.Join(errs...)
}
