package preflight

import "testing"

// TestEnforces guards which states of a file system's quotas keep the kernel from gathering writes: limits that are enforced, of anybody, and
// not the mere counting.
func TestEnforces(t *testing.T) {
	for flags, want := range map[byte]bool{0: false, 0x15: false, 0x03: true, 0x0c: true, 0x30: true, 0x3f: true} {
		state := make([]byte, quotaStateBytes)
		state[quotaFlagsAt], state[0] = flags, 1
		if got := enforces(state); got != want {
			t.Errorf("flags %#x: %v", flags, got)
		}
	}
	if QuotaRefuses(-1) {
		t.Error("no file system has quotas")
	}
}
