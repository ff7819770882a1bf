package config

import "testing"

// Only an explicit false deletes a backup at once, so a reload and a takeover must keep the difference.
func TestBackupUnset(t *testing.T) {
	const unset = "[backup]\n"
	files := []string{unset, unset + "enabled = false\n", unset + "enabled = true\n"}
	for _, before := range files {
		for _, after := range files {
			from, to := load(t, before, nil), load(t, after, nil)
			changes := from.Changes(to, nil)
			if changed := len(changes) > 0; changed != (before != after) {
				t.Errorf("from %q to %q, the changes are %v", before, after, changes)
			}

			reloaded := from.With(to, changes, AtUpgrade)
			for name, c := range map[string]*Config{"loaded": to, "reloaded": reloaded, "taken over": load(t, string(reloaded.Encode()), nil)} {
				if c.BackupUnset() != (after == unset) {
					t.Errorf("from %q to %q, %s: BackupUnset is %t", before, after, name, c.BackupUnset())
				}
			}
		}
	}
}
