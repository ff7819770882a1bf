package preflight

import "testing"

// TestEnforces checks which quota states rule out the write-back cache. Enforced limits of any type
// do, but accounting alone does not.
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
