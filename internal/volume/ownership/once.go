package ownership

import "errors"

// Once is [sync.OnceValue] for the check that the parallel writes of a round share. The other callers wait
// for a channel instead of a mutex, so simulated time can pass during its store requests.
func Once(check func() error) func() error {
	first, done := make(chan struct{}, 1), make(chan struct{})
	err := errors.New("the ownership check has not returned") // remains after a panic
	return func() error {
		select {
		case first <- struct{}{}:
			defer close(done)
			err = check()
		default:
			<-done
		}
		return err
	}
}
