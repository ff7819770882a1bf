package azure

import "time"

// SetStall sets the stall timeout of response bodies.
func (s *Store) SetStall(d time.Duration) { s.stall = d }
