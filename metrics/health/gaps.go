package health

import "fmt"

// segmentsSetAside finds the directories into which a mount has moved the segments after an offset gap.
func segmentsSetAside(m mount) finding {
	if len(m.SetAside) == 0 {
		return finding{}
	}
	return finding{
		problem: fmt.Sprintf("a crash left %s, and tierfs moved the later segments out of the log: %s",
			count(int64(len(m.SetAside)), "offset gap", "offset gaps"), abbreviateNames(m.SetAside)),
		fix: "a follower fetches the records again: remove the directory once the replica is in sync; " +
			"if no other replica had the records, the directory has their only copy: see docs/troubleshoot.md#offset-gaps-after-a-crash",
	}
}
