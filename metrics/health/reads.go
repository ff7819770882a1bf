package health

import (
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// blockedOver is the time after which a blocked read has ended. It is repeated every second.
const blockedOver = 10 * time.Second

// readCause returns why a read with this error has failed, and the fix.
func (m mount) readCause(message string) (cause, fix string) {
	if is, found := encryptionCause(message); found {
		return "the store " + is.does, is.fix
	}
	const refused = "correct the cause that the store names in the details"
	check := m.command("check --deep") + " finds damaged or missing objects"
	for _, c := range []struct {
		err        error
		cause, fix string
	}{
		{coldread.ErrDenied, "fetch.deny forbids the reading process", "keep that program away from evicted segments, or remove it from fetch.deny"},
		{coldread.ErrBusy, "they had to give way to the broker's other requests", "read again, with fewer readers at a time"},
		{coldread.ErrBandwidth, "fetch.bandwidth delayed them beyond fetch.timeout", "raise one of those settings, or run fewer readers"},
		{codec.ErrKey, "the encryption key is missing or wrong", "configure the identity that the data was encrypted for, and run " + m.command("reload")},
		{objstore.ErrAuth, "the store " + storeCauses["auth"].does, storeCauses["auth"].fix},
		{objstore.ErrConfig, "the store " + storeCauses["settings"].does, storeCauses["settings"].fix},
		{objstore.ErrThrottled, "the store " + storeCauses["throttled"].does, storeCauses["throttled"].fix},
		{objstore.ErrArchived, "an object is in an archive storage class", "restore the objects to a storage class with immediate access"},
		{objstore.ErrNotFound, "an object is missing", check},
		{objstore.ErrBadObject, "an object is damaged", check},
		{transport.ErrRefused, "the store refused the request", refused},
		{objstore.ErrUnsupported, "the store does not support the request", refused},
		{coldread.ErrUnavailable, "the store was slow or unreachable", "check the latency and the bandwidth of the store and the network"},
	} {
		if mentions(message, c.err) {
			return c.cause, c.fix
		}
	}
	return "the error in the details occurred", check
}

// readsFailed finds every recent failure of a read that no rule about lasting failures reports.
func readsFailed(m mount) finding {
	r := m.FailedReads
	if r.Reads == 0 || m.now.Sub(r.Last) >= unreadableOver {
		return finding{}
	}
	if m.unreachable() || readsFail(m).problem != "" || readsSlow(m).problem != "" {
		return finding{}
	}
	cause, fix := m.readCause(r.Error)
	return finding{
		problem: fmt.Sprintf("reads of evicted data have failed because %s, most recently for %s", cause, r.File),
		fix:     fix + "; this warning ends five minutes after the last failed read", detail: r.Error, since: r.Since,
	}
}
