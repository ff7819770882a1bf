package segments

import "context"

// Starting reports whether a thread belongs to a broker whose startup is not over: see
// Policy.Starting of package coldread.
func (v *Volume) Starting(tid uint32) bool { return v.cold.Starting(tid) }

// BrokerStarts returns the startups in progress, the latest last.
func (v *Volume) BrokerStarts() []BrokerStart { return v.cold.Startups() }

// Complete waits until the catalog has all partitions. With Options.Behind, some are missing for a
// while after Open. A caller must wait before it concludes anything from a missing entry.
func (v *Volume) Complete(ctx context.Context) error { return v.scanner.wait(ctx) }

// Unread returns the number of known directories that are not scanned yet. It is 0 only when the
// catalog is complete.
func (v *Volume) Unread() int { return v.scanner.remaining() }
