package supervisor

import (
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

const (
	ms       = time.Millisecond
	sec      = time.Second
	never    = time.Duration(-1)
	testHang = 3 * sec
)

// A policyStep is an event, and the decision and the next due time that must follow from the event.
// Times count from the start of the supervisor.
type policyStep struct {
	at    time.Duration
	event event
	want  decision
	due   time.Duration
}

func on(kind eventKind) event          { return event{kind: kind} }
func exitWith(status int) event        { return event{kind: exited, status: status} }
func sent(sig syscall.Signal) event    { return event{kind: signalSent, signal: sig} }
func do(a action) decision             { return decision{action: a} }
func backOff(d time.Duration) decision { return decision{action: doBackOff, duration: d} }

func TestPolicy(t *testing.T) {
	var none decision
	// Each prefix ends at time 0.
	first := []policyStep{{0, on(started), none, never}}
	ready := append(slices.Clip(first), policyStep{0, on(gotReady), none, testHang})
	dead := append(slices.Clip(ready), policyStep{0, exitWith(137), do(doReplace), 0})
	restarted := append(slices.Clip(dead), policyStep{0, on(tick), do(doStart), 0}, policyStep{0, on(started), none, 30 * sec})
	failedFourTimes := append(slices.Clip(restarted), []policyStep{
		{0, exitWith(3), backOff(100 * ms), 100 * ms},
		{0, on(startFailed), backOff(200 * ms), 200 * ms},
		{0, on(startFailed), backOff(400 * ms), 400 * ms},
		{0, on(startFailed), backOff(800 * ms), 800 * ms},
	}...)

	for name, c := range map[string]struct{ prefix, steps []policyStep }{
		"the first daemon may be silent until it is ready": {first, []policyStep{
			{time.Hour, on(tick), none, never},
		}},
		"the first daemon is not restarted before it is ready": {first, []policyStep{
			{sec, exitWith(3), decision{action: doExit, status: 3}, never},
		}},
		"messages postpone the abort": {ready, []policyStep{
			{2 * sec, on(gotMessage), none, 5 * sec},
			{3 * sec, on(tick), none, 5 * sec},
			{4 * sec, on(gotMessage), none, 7 * sec},
			{7*sec - 1, on(tick), none, 7 * sec},
		}},
		"a hung daemon is aborted, killed, and replaced only after its exit": {ready, []policyStep{
			{3 * sec, on(tick), decision{action: doAbort, duration: 3 * sec}, 8 * sec},
			{4 * sec, on(gotMessage), none, 8 * sec},
			{5 * sec, on(socketClosed), none, 8 * sec},
			{8*sec - 1, on(tick), none, 8 * sec},
			{8 * sec, on(tick), do(doKill), 33 * sec},
			{33*sec - 1, on(tick), none, 33 * sec},
			{33 * sec, on(tick), decision{action: doLogStuck, duration: 30 * sec}, 63 * sec},
			{63 * sec, on(tick), decision{action: doLogStuck, duration: 60 * sec}, 93 * sec},
			{70 * sec, exitWith(137), do(doReplace), 70 * sec},
			{70 * sec, on(tick), do(doStart), 70 * sec},
		}},
		"the SIGKILL of an aborted daemon does not hit its successor": {ready, []policyStep{
			{3 * sec, on(tick), decision{action: doAbort, duration: 3 * sec}, 8 * sec},
			{4 * sec, exitWith(2), do(doReplace), 4 * sec},
			{4 * sec, on(started), none, 34 * sec},
			{8 * sec, on(tick), none, 34 * sec},
		}},
		"a slightly late supervisor aborts": {ready, []policyStep{
			{4*sec - 1, on(tick), decision{action: doAbort, duration: 4*sec - 1}, 9*sec - 1},
		}},
		"a supervisor that was frozen starts counting again": {ready, []policyStep{
			{4 * sec, on(tick), none, 7 * sec},
			{time.Hour, on(tick), none, time.Hour + 3*sec},
			{time.Hour + 3*sec, on(tick), decision{action: doAbort, duration: 3 * sec}, time.Hour + 8*sec},
		}},
		"a daemon that closed its socket is reported but not killed": {ready, []policyStep{
			{sec, on(socketClosed), none, 31 * sec},
			{3 * sec, on(tick), none, 31 * sec},
			{31 * sec, on(tick), decision{action: doLogStuck, duration: 30 * sec}, 61 * sec},
		}},
		"a stopping daemon may be silent and is not replaced": {ready, []policyStep{
			{sec, on(gotStopping), none, never},
			{3 * sec, on(tick), none, never},
			{time.Hour, exitWith(137), decision{action: doExit, status: 137}, never},
		}},
		"a restarted daemon has ten times the limit": {restarted, []policyStep{
			{30*sec - 1, on(tick), none, 30 * sec},
			{30 * sec, on(tick), decision{action: doAbort, duration: 30 * sec}, 35 * sec},
			{31 * sec, exitWith(2), backOff(100 * ms), 31100 * ms},
			{31100*ms - 1, on(tick), none, 31100 * ms},
			{31100 * ms, on(tick), do(doStart), 31100 * ms},
		}},
		"a reloading daemon counts as not ready": {ready, []policyStep{
			{0, on(gotReloading), none, 30 * sec},
			{sec, exitWith(1), backOff(100 * ms), 1100 * ms},
		}},
		"the fifth failure in a row ends the supervisor": {failedFourTimes, []policyStep{
			{sec, on(started), none, 31 * sec},
			{sec, exitWith(4), decision{action: doGiveUp, status: 4}, never},
		}},
		"giving up is never a success": {failedFourTimes, []policyStep{
			{sec, on(started), none, 31 * sec},
			{sec, exitWith(0), decision{action: doGiveUp, status: 1}, never},
		}},
		"a ready daemon resets the failures": {failedFourTimes, []policyStep{
			{sec, on(started), none, 31 * sec},
			{sec, on(gotReady), none, 4 * sec},
			{2 * sec, exitWith(0), do(doReplace), 2 * sec},
			{2 * sec, on(startFailed), backOff(100 * ms), 2100 * ms},
		}},
		"a lack of resources is no failure": {failedFourTimes, []policyStep{
			{sec, on(startDeferred), decision{action: doRetry, duration: 2 * sec}, 3 * sec},
			{3 * sec, on(tick), do(doStart), 3 * sec},
			{3 * sec, on(startDeferred), decision{action: doRetry, duration: 2 * sec}, 5 * sec},
		}},
		"an adopted daemon is ready": {nil, []policyStep{
			{sec, on(tookOver), none, 4 * sec},
			{2 * sec, event{kind: exited, status: 1, unknown: true}, do(doReplace), 2 * sec},
		}},
		"an adopted daemon that stops has succeeded": {nil, []policyStep{
			{0, on(tookOver), none, 3 * sec},
			{sec, on(gotStopping), none, never},
			{sec, event{kind: exited, status: 1, unknown: true}, do(doExit), never},
		}},
		"a recent signal is sent again, once": {restarted, []policyStep{
			{0, sent(syscall.SIGTERM), none, 30 * sec},
			{0, sent(syscall.SIGHUP), none, 30 * sec},
			{10*sec - 1, exitWith(1), decision{action: doBackOff, duration: 100 * ms, resend: syscall.SIGTERM}, 10100*ms - 1},
			{10*sec - 1, on(started), none, 40*sec - 1},
			{10*sec - 1, exitWith(1), backOff(200 * ms), 10200*ms - 1},
		}},
		"an old signal is not sent again": {ready, []policyStep{
			{0, sent(syscall.SIGINT), none, 3 * sec},
			{10 * sec, exitWith(1), do(doReplace), 10 * sec},
		}},
	} {
		t.Run(name, func(t *testing.T) { replay(t, policy{hang: testHang}, slices.Concat(c.prefix, c.steps)) })
	}
	t.Run("without a limit no daemon is aborted", func(t *testing.T) {
		replay(t, policy{}, []policyStep{
			{0, on(tookOver), none, never},
			{time.Hour, on(tick), none, never},
			{time.Hour, on(started), none, never},
		})
	})
}

func replay(t *testing.T, p policy, steps []policyStep) {
	t.Helper()
	start := time.Unix(1_700_000_000, 0)
	for i, step := range steps {
		var got decision
		p, got = p.next(start.Add(step.at), step.event)
		due := never
		if ends := got.action == doExit || got.action == doGiveUp; !ends && !p.due().IsZero() {
			due = p.due().Sub(start)
		}
		if got != step.want || due != step.due {
			t.Fatalf("step %d, %+v at %v: got %+v, due at %v; want %+v, due at %v", i, step.event, step.at, got, due, step.want, step.due)
		}
	}
}

// The supervisor reports messages and signals to the policy, and queues the signal that the policy
// wants resent. With real processes this test would depend on their speed.
func TestSupervisorFeedsPolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := unstartedSupervisor(Options{Hang: testHang})
		s.observe(on(tookOver))
		wantDue := func(after string, want time.Duration) {
			t.Helper()
			if got := time.Until(s.policy.due()); got != want {
				t.Errorf("after %s a tick is due in %v, want %v", after, got, want)
			}
		}
		time.Sleep(sec)
		s.handle(message{watchdog: true}, nil)
		wantDue("WATCHDOG=1", testHang)
		s.handle(message{reloading: true}, nil)
		wantDue("RELOADING=1", startFactor*testHang)
		s.handle(message{ready: true}, nil)
		wantDue("READY=1", testHang)
		s.disconnected()
		wantDue("the end of the socket", stuckLogInterval)
		s.signal(syscall.SIGTERM) // there is no process, so nothing is sent
		if done, _, _ := s.handleExit(); done || !slices.Equal(s.deferredSignals, []syscall.Signal{syscall.SIGTERM}) {
			t.Errorf("done: %v, queued signals: %v", done, s.deferredSignals)
		}
	})
}
