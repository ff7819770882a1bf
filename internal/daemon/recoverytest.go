package daemon

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/keystore"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload"
)

// recoveryFails is the code of the risk that the recovery test fails.
const recoveryFails = "recovery-fails"

const (
	// firstRecoveryTest leaves a new daemon the time to write its manifests.
	firstRecoveryTest = 2 * time.Minute
	// recoveryRetry is the time until a test that has failed or was postponed is repeated.
	recoveryRetry   = time.Minute
	recoveryTimeout = 2 * time.Minute
	// recoverySamples is the number of partitions in one test.
	recoverySamples = 3
)

var (
	// errPostponed means that another problem prevents the test.
	errPostponed = errors.New("postponed")
	errNoSamples = errors.New("the manifests in the store list no segment yet")
)

// recoveryTester tests that the recovery commands could read the volume's data.
type recoveryTester struct {
	settings  *liveSettings
	conn      *storeconn.Conn
	volume    *volume.Volume
	manifests *upload.Manifests
	risks     *riskTracker

	last atomic.Pointer[status.RecoveryTest] // nil before the first test

	// Only the goroutine of run uses these fields.
	next   int  // the position of the next partition to sample, modulo their number
	failed bool // the last test with a result has failed
}

// run repeats the test until ctx ends.
func (t *recoveryTester) run(ctx context.Context) {
	interval := t.settings.initial.Housekeeping.RecoveryTestInterval.Std()
	t.volume.StoreCheck.SetReadBack(volume.ReadBack{Required: t.restrictsEviction, Open: t.openStore})
	t.next = rand.IntN(1 << 20) // so that restarts do not favor some partitions
	for delay := firstRecoveryTest; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(min(delay, interval)):
		}
		samples, next := t.samples()
		read, err := t.testOnce(ctx, samples)
		if ctx.Err() != nil {
			return
		}
		done := t.record(read, err)
		if done {
			t.next = next
		}
		delay = recoveryRetry
		if done && !t.failed {
			delay = interval
		}
	}
}

// restrictsEviction reports whether the test fails, and the operator has not accepted that risk.
func (t *recoveryTester) restrictsEviction() bool {
	return t.risks.has(recoveryFails) && !slices.Contains(t.settings.current().Retention.AcceptRisks, recoveryFails)
}

// openStore implements [volume.ReadBack.Open].
func (t *recoveryTester) openStore() (*bucket.Bucket, func() error) {
	store, ring := t.conn.ForRecovery(t.settings.current())
	return store, ring.Close
}

// record publishes the result of a test, and reports whether the samples are done with.
func (t *recoveryTester) record(read int, err error) (done bool) {
	result := status.RecoveryTest{State: "not_checked", Time: time.Now(), Why: human.ErrorText(err)}
	switch {
	case errors.Is(err, errPostponed):
	case err == nil, errors.Is(err, errNoSamples):
		t.failed, done = false, err == nil
		t.risks.Clear(recoveryFails)
	case errors.Is(err, check.ErrNotChecked): // a reported failure remains
		t.failed = t.risks.has(recoveryFails)
		done = true
		result.Why = strings.Replace(result.Why, check.ErrNotChecked.Error()+": ", "", 1)
	case !t.failed: // the broker may have deleted a sample during the test
		t.failed = true
		result.Why = "repeating after an error: " + result.Why
	default:
		result.State = "failed"
		t.risks.Report(status.Risk{
			Code: recoveryFails, Detail: result.Why,
			Problem: "a test could not read this volume's data from the store as `tierfs restore`, `attach` and `cat` would",
			Fix: "`tierfs probe --from STORE` with the settings of this mount tests the store, and `tierfs check " + human.ShellQuote(t.settings.initial.Mount.Mountpoint) +
				"` finds missing objects; tierfs repeats the test every minute",
		})
	}
	if err == nil {
		result.State = "passed"
		result.Partitions = read
	}
	t.last.Store(&result)
	return done
}

// testOnce runs one test, with keys that it loads from the identity and the store alone.
func (t *recoveryTester) testOnce(ctx context.Context, samples []check.Sample) (read int, err error) {
	c := t.settings.current()
	switch {
	case t.volume.Owner.Err() != nil:
		return 0, fmt.Errorf("%w until this mount owns the volume", errPostponed)
	case t.conn.Keys.Status().Problem != nil, t.risks.has(identityLost):
		return 0, fmt.Errorf("%w until the encryption key is fixed", errPostponed)
	case len(samples) == 0:
		return 0, errNoSamples
	}
	store, ring := t.conn.ForRecovery(c)
	defer ring.Close()
	test := check.Recovery{
		Store: store, Prefix: c.Store.Prefix, SharePrefix: settings.SharePrefix(c), Volume: t.volume.Owner.Identity().Name,
		Format: t.volume.Table.Broker().Format(), Samples: samples,
	}
	limited, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	if err = t.loadKeys(limited, ring); err == nil {
		read, err = test.Run(limited)
	}
	if err == nil || errors.Is(err, check.ErrNotChecked) {
		return read, err
	}
	_, headErr := store.Head(ctx, bucket.OwnerKey(test.Prefix, test.Volume))
	if objstore.Retryable(headErr) || errors.Is(headErr, context.DeadlineExceeded) {
		return 0, fmt.Errorf("%w until the store responds: %w", errPostponed, err)
	}
	return 0, err
}

// loadKeys loads each key of the mount into ring, because the samples may not need the older keys.
func (t *recoveryTester) loadKeys(ctx context.Context, ring *keystore.Ring) error {
	if !keystore.Settings(t.settings.current().Encryption).HasIdentity() {
		return nil
	}
	for _, key := range t.conn.Keys.Loaded() {
		if _, err := ring.Lookup(ctx, key.Name()); err != nil {
			return err
		}
	}
	return nil
}

// samples returns a segment from each of the next partitions, and the position after them.
func (t *recoveryTester) samples() (samples []check.Sample, next int) {
	partitions := t.volume.Table.Partitions()
	for next = t.next; next < t.next+len(partitions) && len(samples) < recoverySamples; next++ {
		p := partitions[next%len(partitions)]
		listed, _ := t.manifests.Listed(p)
		if listed == 0 || p.Reason() != "" {
			continue
		}
		if sample, ok := sampleOf(p, listed, t.volume.Table.Broker().Format()); ok {
			samples = append(samples, sample)
		}
	}
	return samples, next
}

// sampleOf picks the newest evicted segment below the offset listed, or else the newest uploaded
// one. Retention deletes these last, and the catalog need not list the segments before them.
func sampleOf(p *volume.Partition, listed uint64, format segment.Format) (sample check.Sample, ok bool) {
	for _, s := range slices.Backward(p.Segments()) {
		unverified := format != segment.Generic && s.Anomaly() != "" // its first batch may be invalid
		if !s.CountsAsUploaded() || s.Empty || s.Start >= listed || unverified {
			continue
		}
		found := check.Sample{Path: p.Path(), Start: s.Start, End: s.Record.End, Local: s.State != volume.Remote}
		if !found.Local {
			return found, true
		}
		if !ok {
			sample = found
			ok = true
		}
	}
	return sample, ok
}

// status returns the result of the last recovery test.
func (t *recoveryTester) status() *status.RecoveryTest {
	if result := t.last.Load(); result != nil {
		return result
	}
	return &status.RecoveryTest{State: "not_checked", Why: "the first test runs two minutes after the daemon's start"}
}
