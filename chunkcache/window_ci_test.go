//go:build ci

package chunkcache

import "testing"

// A sequential reader of a high-latency store waits only for its first fetch.
func TestEarlyStart(t *testing.T) { bubble(t, testEarlyStart) }

// Read-ahead beyond the limiter's memory uses that of lingering, and returns it if the fetch fails.
func TestReadAheadUsesLingerMemory(t *testing.T) { bubble(t, testReadAheadUsesLingerMemory) }
