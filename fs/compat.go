package fs

import "context"

// This file keeps released names working.

// GathersWrites is a released name.
//
// Deprecated: Use [UsesWritebackCache].
func GathersWrites(reply []byte) bool {
	return UsesWritebackCache(reply)
}

// Resend reports whether the kernel can resend unanswered requests.
//
// Deprecated: A mount with a [Keeper] can be taken over without that feature.
func (s *Server) Resend() bool { return s.canResend() }

// Drain returns immediately.
//
// Deprecated: Draining is unnecessary, because the next daemon replays unanswered requests.
func (s *Server) Drain(context.Context) error { return nil }

// Continue does nothing.
//
// Deprecated: Drain has no effect that needs to be undone.
func (s *Server) Continue() {}
