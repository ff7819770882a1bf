package human

import "fmt"

// UsageError is an error in the command line or in the settings.
type UsageError struct{ err error }

func (e *UsageError) Error() string { return e.err.Error() }
func (e *UsageError) Unwrap() error { return e.err }

// Usage marks err as a [UsageError]. The message does not change.
func Usage(err error) error { return &UsageError{err} }

// ChildError is the exit status of a child process that has already printed the reason.
type ChildError struct{ Status int }

func (e *ChildError) Error() string { return fmt.Sprintf("the daemon exited with status %d", e.Status) }
