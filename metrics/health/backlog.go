package health

import (
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/metrics/status"
)

const (
	// behindAfter is how long a sealed segment may wait for its upload before that is a problem.
	behindAfter = time.Hour
	// usualWait exceeds the time for which a segment ordinarily waits, also for another replica. A
	// backlog of such segments grows whenever the ingest does.
	usualWait = 15 * time.Minute
)

// uploadWait is a reason why a sealed segment has no upload.
type uploadWait struct {
	reason     layout.Reason
	cause, fix string // empty if the reason's own texts apply
}

const (
	seeOtherReplicas = "run `tierfs status` on the other brokers of these partitions"
	seeFailures      = "the daemon's log has the errors; `tierfs probe --from STORE` with the settings of this mount tests each operation"
)

// uploadWaits is in order of precedence. A segment is "not uploaded yet" also if it waits behind
// one that has another reason.
var uploadWaits = []uploadWait{
	{status.ReasonFailing, "uploads fail repeatedly", seeFailures},
	{status.ReasonElsewhere, "they wait for another replica, which has claimed their upload", seeOtherReplicas},
	{status.ReasonStaggered, "they wait for another replica's upload", seeOtherReplicas},
	{reason: status.ReasonTooLarge},
	{reason: status.ReasonKey},
	{reason: status.ReasonMarkerPath},
	{status.ReasonSidecar, "their index files keep changing", "find the process that writes to the index files of sealed segments"},
	{status.ReasonWriting, "they keep changing", "find the process that writes to sealed segments"},
	{status.ReasonNotYet, "no limit has lasted for a minute, so failed requests probably interrupt the uploads", seeFailures},
}

// longWait returns what segments have been waiting for since more than usualWait.
func (m mount) longWait() (_ uploadWait, found bool) {
	for _, w := range uploadWaits {
		if m.lasts(m.WaitingSince[string(w.reason)], usualWait) {
			return w, true
		}
	}
	return uploadWait{}, false
}

// backlogGrows reports whether the backlog of uploads has been growing for an hour.
func (m mount) backlogGrows() bool {
	_, waitsLong := m.longWait()
	isSlower := m.UploadThroughput != nil && m.UploadThroughput.Upload < m.UploadThroughput.Ingest
	return status.Trend(m.UploadTrend) == status.TrendGrowing && (waitsLong || isSlower)
}

// backlogStays reports whether the backlog of uploads is old, and neither grows nor shrinks.
func (m mount) backlogStays() bool {
	return status.Trend(m.UploadTrend) == status.TrendSteady && m.lasts(m.WaitingSince[status.ReasonNotYet], behindAfter)
}

func uploadsBehind(m mount) finding {
	if m.UploadLagBytes == 0 || m.UploadStalled || m.Paused || m.Disowned || m.unreachable() {
		return finding{}
	}
	t := m.UploadThroughput
	if waitsForDisk(t) { // see diskTooSlow
		return finding{}
	}

	var state string
	switch {
	case fallingBehind(t):
		state = "cannot keep up"
	case m.backlogGrows():
		state = "have been falling behind for an hour"
	case m.backlogStays():
		state = "are behind, and do not catch up"
	default:
		return finding{}
	}
	f := finding{
		problem: fmt.Sprintf("uploads %s: %s are still only on this disk", state, size(m.UploadLagBytes)),
		since:   m.WaitingSince[status.ReasonNotYet],
	}
	if t != nil {
		return m.withThroughput(f, t)
	}

	w, _ := m.longWait() // without rates, each of the states implies one
	if w.cause == "" {
		w.cause = ReasonLabel(string(w.reason))
		w.fix = ExplainReason(string(w.reason))
	}
	f.problem += "; " + w.cause
	f.fix = w.fix
	return f
}
