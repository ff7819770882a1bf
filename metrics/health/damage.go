package health

import (
	"fmt"
	"strings"
)

// segmentsDamaged finds the segments that differ from their objects, or were removed.
func segmentsDamaged(m mount) finding {
	if len(m.Damaged) == 0 {
		return finding{}
	}

	var total, removed, atEnd int64
	var partitions, disputed []string
	mustStop := false
	for _, d := range m.Damaged {
		total += d.Segments
		removed += d.Removed
		atEnd += d.RemovedAtEnd
		mustStop = mustStop || d.BrokerMustStop
		partitions = append(partitions, d.Partition)
		for _, name := range d.Disputed {
			disputed = append(disputed, d.Partition+"/"+name)
		}
	}

	fixes := []string{"end whatever changes the files"}
	if total > atEnd+int64(len(disputed)) {
		repair := "run " + m.command("check --repair") + " before the broker's next startup"
		if mustStop {
			repair = "stop the broker, run " + m.command("check --repair") + ", and start the broker"
		}
		fixes = append(fixes, "to put the original records back, "+repair)
	}
	if atEnd > 0 {
		fixes = append(fixes, "to get the segments at an end of a log back, stop the broker, unmount, "+
			"and run `tierfs restore --older --from STORE DIR`; to give them up, restart the broker")
	}
	if len(disputed) > 0 {
		fixes = append(fixes, "the broker may have changed "+abbreviateNames(disputed)+" itself, so stop it, unmount, "+
			"and run `tierfs check --repair --from STORE DIR` with --keep-object FILE or --keep-local FILE for each")
	}

	what := "has damaged data in"
	if removed == total {
		what = "has lost"
	} else if removed > 0 {
		what = "has lost or damaged"
	}
	return finding{
		problem: fmt.Sprintf("the disk %s %s of %s; the store has the original records",
			what, count(total, "segment", "segments"), abbreviateNames(partitions)),
		fix:    strings.Join(fixes, "; ") + ". See docs/repair.md#damaged-segments",
		detail: "the first is " + m.Damaged[0].Partition + "/" + m.Damaged[0].First,
	}
}
