package gcs

import (
	"context"
	"time"
)

// SetStall sets the stall timeout of response bodies.
func (s *Store) SetStall(d time.Duration) { s.stall = d }

// SetMetadataSearch replaces the search for the metadata server, which would leave this machine.
func (s *Store) SetMetadataSearch(found func() bool) {
	s.creds.machine.search = func(context.Context) bool { return found() }
}

// ForgetCredentials discards the credentials, as after a rejection.
func (s *Store) ForgetCredentials() { s.creds.forget() }
