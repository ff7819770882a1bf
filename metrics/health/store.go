package health

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/transport"
	"github.com/tierfs/tierfs/metrics/status"
)

const (
	// unreachableAfter is how long all requests must have failed before that is a problem.
	unreachableAfter = 20 * time.Second
	// unreadableOver is how long a failed read stays a problem.
	unreadableOver = 5 * time.Minute
	// unavailableOver is how long after the last read that timed out the store counts as recovered.
	unavailableOver = 30 * time.Second
)

// A storeCause is what the store does wrong, and the fix.
type storeCause struct{ does, fix string }

// storeCauses has an entry for each status.Store cause.
var storeCauses = map[string]storeCause{
	"auth": {"rejects the credentials", "check the credentials, their expiry and their permissions (see docs/reference/stores.md); " +
		"`tierfs probe --from STORE` with the settings of this mount tests each operation"},
	"settings":  {"does not match the settings", "correct the bucket, region or endpoint in the settings; `tierfs probe` with those settings tests each operation"},
	"throttled": {"throttles requests", "raise the store's request limits, or lower upload.concurrency and fetch.concurrency"},
	"unmounted": {"is not mounted", "mount the file system that contains the store (tierfs then resumes automatically), or correct the path"},
	"away":      {"is unreachable", "check the network and the store; tierfs resumes automatically when the store responds"},
}

// keyServiceError matches the errors of the key services of Amazon S3, MinIO, Google and Azure.
var keyServiceError = regexp.MustCompile(`KMS\.\w+Exception|\bkms:[A-Z]|Cloud KMS|cloudKms|\d KeyVault`)

// encryptionCause returns the cause of a store's error that concerns server-side encryption.
func encryptionCause(message string) (_ storeCause, found bool) {
	switch {
	case mentions(message, objstore.ErrThrottled):
	case keyServiceError.MatchString(message):
		return storeCause{"cannot use its KMS key", "enable the key of the bucket's server-side encryption, " +
			"and check that the key's policy allows its use (see docs/reference/stores.md)"}, true
	case strings.Contains(message, "store.s3.sse"):
		return storeCause{"denies uploads", storeCauses["auth"].fix +
			"; if the bucket's policy requires server-side encryption, set store.s3.sse and store.s3.sse_kms_key"}, true
	}
	return storeCause{}, false
}

// nameStoreCause gives a finding the cause and the fix of a store's error that any request may meet.
func (f *finding) nameStoreCause() {
	switch {
	case mentions(f.detail, objstore.ErrVersionLimit):
		f.problem += "; an object has reached the store's limit on versions"
		f.fix = "make a lifecycle rule expire noncurrent versions after at most 5 days, " +
			"because tierfs replaces some objects every minute"
	case strings.Contains(f.detail, "s3:DeleteObjectVersion"):
		f.problem += "; a policy denies s3:DeleteObjectVersion, or does not allow s3:DeleteObject"
		f.fix = "remove any explicit Deny of s3:DeleteObjectVersion, which also denies ordinary deletions, " +
			"and allow s3:DeleteObject"
	}
}

// storeFull returns an error that shows a full store, or "".
func (m mount) storeFull() string {
	messages := []string{m.UploadStalledWhy}
	if m.Backup != nil {
		messages = append(messages, m.Backup.Error)
	}
	for _, a := range m.Alerts {
		if a.Condition != "" && !isHousekeeping(a) { // the other alerts outlast their cause
			messages = append(messages, a.Detail)
		}
	}
	for _, message := range messages {
		if mentions(message, objstore.ErrFull) {
			return message
		}
	}
	return ""
}

// mentions reports whether a message contains that of one of the errors.
func mentions(message string, errs ...error) bool {
	return slices.ContainsFunc(errs, func(err error) bool { return strings.Contains(message, err.Error()) })
}

// unreachable reports whether the store's failures are a problem. There is no grace period if
// segments are evicted and the store has never responded, because the settings may be wrong.
func (m mount) unreachable() bool {
	neverResponded := !m.Store.Since.IsZero() && m.Store.Since.Equal(m.Started)
	urgent := neverResponded && m.Segments["remote"] > 0
	return !m.Store.Reachable && (urgent || m.lasts(m.Store.Since, unreachableAfter))
}

func storeUnreachable(m mount) finding {
	if !m.unreachable() {
		return finding{}
	}
	is, ok := storeCauses[m.Store.Cause]
	if !ok {
		is = storeCauses["away"]
	}
	if specific, found := encryptionCause(m.Store.Error); found {
		is = specific
	}
	f := finding{since: m.Store.Since, fix: is.fix, detail: m.Store.Error}
	f.problem = fmt.Sprintf("the store %s %s: local data is still served, evicted data is served only from the cache, and the disk fills up", m.Store.Location, is.does)
	if m.FailedReads.Reads > 0 && !m.FailedReads.Last.Before(m.Store.Since) {
		result, retry := m.failedRead()
		f.problem += "; consumers of evicted data get " + result + ", and " + retry
	}
	if len(m.BrokerStarts) > 0 {
		f.problem += fmt.Sprintf("; the broker that is starting (process %d) may be waiting for the store", m.BrokerStarts[0].PID)
	}
	return f
}

func uploadsFail(m mount) finding {
	full := m.storeFull()
	if (!m.UploadStalled && full == "") || m.unreachable() || m.Disowned || m.Paused {
		return finding{}
	}
	if full != "" {
		return finding{
			problem: "the store is full: nothing is uploaded, and the disk fills up", detail: full,
			fix: "raise the bucket's quota, or free space for good: set backup.history to \"0 s\", also in " +
				"topic rules, run " + m.command("reload") + " on every broker, and lower the topics' retention; tierfs deletes " +
				"the objects 20 minutes after retention.delete_grace has passed; then restore the settings",
		}
	}
	// The circuit breaker suspends the uploads before an outage has lasted for unreachableAfter.
	if !m.Store.Reachable && strings.HasPrefix(m.UploadStalledWhy, "the store has been unreachable") {
		return finding{}
	}

	fix := "`tierfs probe --from STORE` with the settings of this mount shows which operation the store rejects"
	if is, found := encryptionCause(m.UploadStalledWhy); found {
		fix = is.fix
	}
	if strings.Contains(m.UploadStalledWhy, status.CutAtTimeLimit) {
		fix = "raise the time limit of the proxy in front of the store, or upload.bandwidth if that is set, or use smaller segments; " +
			"a busy disk also slows uploads down, so check its load"
	}
	return finding{
		problem: fmt.Sprintf("uploads fail, and %s are waiting to be uploaded", size(m.UploadLagBytes)), detail: m.UploadStalledWhy,
		fix: fix + "; tierfs retries the uploads automatically",
	}
}

// unavailableReads returns the reads that the store fails to serve, if they have been failing for
// unreachableAfter, still fail, and are not explained by storeUnreachable. Otherwise it returns
// nil.
func (m mount) unavailableReads() *status.ReadSeries {
	r := &m.FailedReads.Unavailable
	if r.Last.Sub(r.Since) < unreachableAfter || m.now.Sub(r.Last) >= unavailableOver || m.unreachable() {
		return nil
	}
	return r
}

// denied reports whether the store denies the reads. The store may still accept other requests.
func denied(r *status.ReadSeries) bool {
	return mentions(r.Error, objstore.ErrAuth, objstore.ErrConfig, objstore.ErrUnsupported, transport.ErrRefused)
}

func readsFail(m mount) finding {
	if r := m.FailedReads.Blocked; r.Reads > 0 && m.now.Sub(r.Last) < blockedOver {
		cause, fix := m.readCause(r.Error)
		return finding{
			problem: "a thread of Kafka that must get no error, such as the log cleaner, waits for " + r.File + " because " + cause,
			detail:  r.Error, since: r.Since,
			fix: fix + "; the thread continues once the object is back, for example from the bucket's older versions; otherwise kill the broker, " +
				"and let it fetch the partition from another replica; do not delete the topic, because that would wait too",
		}
	}
	if r := m.FailedReads.Unreadable; r.Reads > 0 && m.now.Sub(r.Last) < unreadableOver {
		result, retry := m.failedRead()
		cause, fix := m.readCause(r.Error)
		return finding{
			problem: "consumers get " + result + " for evicted data because " + cause + ", most recently for " + r.File, detail: r.Error, since: r.Since,
			fix: fix + "; consumers " + retry + "; this error ends five minutes after the last failed read",
		}
	}
	if r := m.unavailableReads(); r != nil && denied(r) {
		_, fix := m.readCause(r.Error)
		return finding{problem: "the store denies reads of evicted data, most recently for " + r.File, detail: r.Error, since: r.Since, fix: fix}
	}
	return finding{}
}

func readsSlow(m mount) finding {
	r := m.unavailableReads()
	if r == nil || denied(r) {
		return finding{}
	}
	result, retry := m.failedRead()
	_, fix := m.readCause(r.Error)
	return finding{
		problem: "reads of evicted data time out because the store is slow or failing, most recently for " + r.File, detail: r.Error, since: r.Since,
		fix: fix + "; this warning ends when the store keeps up, and until then consumers get " + result + ", and " + retry,
	}
}

func objectsMissing(m mount) finding {
	if m.Missing == 0 {
		return finding{}
	}
	return finding{
		problem: fmt.Sprintf("the store has lost %s, such as %s: reads of the affected segments fail", count(m.Missing, "object", "objects"), m.MissingFirst),
		fix: "restore the objects from the bucket's older versions or from a copy, or let the broker " +
			"fetch the partition from another replica; check whether a lifecycle rule deletes objects. " +
			m.command("check") + " lists all missing objects",
	}
}

func objectsArchived(m mount) finding {
	bytes := m.NotEvictableBytes["its object is in an archive class"]
	if bytes == 0 {
		return finding{}
	}
	return finding{
		problem: fmt.Sprintf("a lifecycle rule has moved objects to an archive storage class, from which tierfs cannot read them: %s stay local", size(bytes)),
		fix:     "remove the lifecycle rule for this prefix, and restore the objects to a storage class with immediate access",
	}
}
