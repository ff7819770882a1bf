package tier

import (
	"context"

	"github.com/tierfs/tierfs/internal/volume/coldread"
)

// BrokerStart is the progress of a broker's startup.
//
// Deprecated: The name of the type is now [coldread.Startup].
type BrokerStart = coldread.Startup

// StartKeeper saves the brokers' startups for the next daemon.
//
// Deprecated: The name of the type is now [coldread.StartupTable].
type StartKeeper = coldread.StartupTable

// These are the errors of a cold read.
var (
	// ErrDenied means that the reading process is listed in Options.Deny.
	ErrDenied = coldread.ErrDenied
	// ErrUnavailable means that the store did not deliver the data before the read's deadline.
	ErrUnavailable = coldread.ErrUnavailable
)

// WithCaller returns a context that tells the volume which thread has made a request.
func WithCaller(ctx context.Context, tid uint32) context.Context {
	return coldread.WithCaller(ctx, tid)
}

// BrokerStarts returns the startups in progress, the latest last.
//
// Deprecated: Use Cold.Startups of [Volume.Parts].
func (v *Volume) BrokerStarts() []BrokerStart { return v.parts.Cold.Startups() }

// BusyHandlers returns the number of Kafka's request handlers if they have recently been too few
// for the reads of evicted data, or else 0. See [coldread.Policy.HandlerShortage].
func (v *Volume) BusyHandlers() int { return v.parts.Cold.HandlerShortage() }

// Starting reports whether a thread belongs to a broker whose startup is not over: see
// Policy.Starting of package coldread. See [coldread.Policy.Starting].
func (v *Volume) Starting(tid uint32) bool { return v.parts.Cold.Starting(tid) }
