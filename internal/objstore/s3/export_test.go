package s3

import "time"

// SetStall sets the stall timeout of response bodies.
func (s *Store) SetStall(d time.Duration) { s.stall = d }

// SetRenewPause sets the minimum interval between renewals of the credentials.
func (s *Store) SetRenewPause(d time.Duration) { s.creds.Pause = d }
