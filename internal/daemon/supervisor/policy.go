package supervisor

import (
	"syscall"
	"time"

	"github.com/tierfs/tierfs/internal/clock"
)

const (
	// firstDelay is the backoff after one daemon has died before it was ready. The backoff doubles
	// with each further failure, up to maxDelay.
	firstDelay = 100 * time.Millisecond
	maxDelay   = 2 * time.Second
	// maxFailures is how many daemons in a row may die before they are ready.
	maxFailures = 5
	// abortTime is how long a hung daemon has to print its stacks between SIGABRT and SIGKILL.
	abortTime = 5 * time.Second
	// stuckLogInterval is how often the supervisor logs that a dying daemon has not exited.
	stuckLogInterval = 30 * time.Second
	// startFactor times Options.Hang is how long a restarted daemon may be silent before it is
	// ready, because the daemon opens the volume first.
	startFactor = 10
	// maxLateness is how late the supervisor may notice a hang. If the supervisor is later than
	// that, it was not running either.
	maxLateness = time.Second
	// signalGrace is how long a daemon may take to react to a signal. After that time the daemon
	// has obeyed or refused.
	signalGrace = 10 * time.Second
)

// An event is something that the supervisor has observed or done.
type event struct {
	kind    eventKind
	signal  syscall.Signal // for signalSent
	status  int            // for exited
	unknown bool           // for exited: the daemon was adopted, so its real status is unknown
}

type eventKind int

const (
	tick          eventKind = iota // time has passed
	started                        // a new daemon was executed
	startDeferred                  // executing a daemon failed for lack of memory or descriptors
	startFailed                    // executing a daemon failed for any other reason
	tookOver                       // the supervisor adopted a running daemon
	gotMessage                     // any valid message counts as a heartbeat
	gotReady                       // READY=1
	gotReloading                   // RELOADING=1
	gotStopping                    // STOPPING=1
	socketClosed                   // the daemon closed its socket, usually because it is exiting
	signalSent                     // the supervisor forwarded a signal to the daemon
	exited                         // all threads of the daemon have exited
)

// A decision is what the supervisor must do after an event. The zero value means nothing.
type decision struct {
	action   action
	status   int            // the supervisor's exit status, for doExit and doGiveUp
	duration time.Duration  // see the actions
	resend   syscall.Signal // a signal to queue for the next daemon; 0 if none
}

type action int

const (
	doNothing  action = iota
	doStart           // execute a daemon
	doAbort           // send SIGABRT to the daemon, which has been silent for duration
	doKill            // send SIGKILL to the daemon
	doLogStuck        // log that the daemon has been dying for duration
	doReplace         // a ready daemon died; the next tick starts another
	doRetry           // the next attempt to execute a daemon is due after duration
	doBackOff         // roll back a new binary; the next start is due after duration
	doExit            // the daemon exited on purpose, or the first daemon refused to start
	doGiveUp          // exit with ErrGaveUp
)

// A policy decides when the daemon is killed and restarted. It is a value that depends only on the
// events so far and their times: its methods read no clock and have no side effects.
type policy struct {
	hang time.Duration // Options.Hang

	running   bool      // a daemon process exists
	everReady bool      // some daemon has been ready
	ready     bool      // the current daemon is ready
	stopping  bool      // the current daemon has sent STOPPING=1
	failures  int       // how many daemons in a row died before they were ready
	startAt   time.Time // when the next daemon is due, while none is running

	lastMessage  time.Time
	dyingSince   time.Time      // when the daemon was aborted or closed its socket; else zero
	killAt       time.Time      // when SIGKILL follows SIGABRT; zero if no SIGKILL is pending
	logStuckAt   time.Time      // when doLogStuck is due, while the daemon is dying
	lastSignal   syscall.Signal // the last SIGTERM or SIGINT sent to the current daemon; 0 if none
	lastSignalAt time.Time
}

// next returns the policy after an event at the time now, and the decision about that event.
func (p policy) next(now time.Time, e event) (policy, decision) {
	switch e.kind {
	case tick:
		return p.afterTick(now)
	case started:
		return policy{hang: p.hang, running: true, everReady: p.everReady, failures: p.failures, lastMessage: now}, decision{}
	case startDeferred: // not counted as a failure, so the supervisor retries indefinitely
		p.startAt = now.Add(maxDelay)
		return p, decision{action: doRetry, duration: maxDelay}
	case startFailed:
		return p.afterFailure(now, 1)
	case tookOver:
		p.running = true
		p.everReady = true
		p.ready = true
		p.lastMessage = now
	case gotMessage:
		p.lastMessage = now
	case gotReady:
		p.everReady = true
		p.ready = true
		p.failures = 0
	case gotReloading:
		p.ready = false
	case gotStopping:
		p.stopping = true
	case socketClosed:
		if p.running && p.dyingSince.IsZero() {
			p.dyingSince, p.logStuckAt = now, now.Add(stuckLogInterval)
		}
	case signalSent:
		if e.signal != syscall.SIGHUP {
			p.lastSignal = e.signal
			p.lastSignalAt = now
		}
	case exited:
		return p.afterExit(now, e)
	}
	return p, decision{}
}

// due returns when the next tick is needed, or the zero time if none is.
func (p policy) due() time.Time {
	switch {
	case !p.running:
		return p.startAt
	case !p.killAt.IsZero():
		return p.killAt
	case !p.dyingSince.IsZero():
		return p.logStuckAt
	case p.silenceLimit() > 0:
		return p.lastMessage.Add(p.silenceLimit())
	}
	return time.Time{}
}

// silenceLimit returns how long the daemon may send no message, or 0 for no limit. The first daemon
// has no limit until it is ready: the operator sees the hang, and the mount has no users yet.
func (p policy) silenceLimit() time.Duration {
	switch {
	case p.stopping || !p.everReady:
		return 0
	case !p.ready:
		return startFactor * p.hang
	}
	return p.hang
}

// afterTick starts a daemon or kills a hung daemon, if the time has come. A daemon that is blocked
// in the kernel, for example on a disk, outlives SIGKILL, and is not replaced until it has exited.
func (p policy) afterTick(now time.Time) (policy, decision) {
	due := p.due()
	noDeadline := p.running && due.IsZero()
	if now.Before(due) || noDeadline {
		return p, decision{}
	}
	silent := now.Sub(p.lastMessage)
	switch {
	case !p.running:
		return p, decision{action: doStart}
	case !p.killAt.IsZero():
		p.killAt = time.Time{}
		return p, decision{action: doKill}
	case !p.dyingSince.IsZero():
		p.logStuckAt = now.Add(stuckLogInterval)
		return p, decision{action: doLogStuck, duration: now.Sub(p.dyingSince)}
	case silent >= p.silenceLimit()+maxLateness:
		// Both processes were probably frozen, so the silence does not show that the daemon hangs.
		p.lastMessage = now
		return p, decision{}
	}
	p.dyingSince, p.killAt, p.logStuckAt = now, now.Add(abortTime), now.Add(stuckLogInterval)
	return p, decision{action: doAbort, duration: silent}
}

// afterExit decides whether and when a daemon that has exited is replaced.
func (p policy) afterExit(now time.Time, e event) (policy, decision) {
	p.running = false
	if p.stopping && e.unknown {
		return p, decision{action: doExit}
	}
	if p.stopping || !p.everReady {
		return p, decision{action: doExit, status: e.status}
	}
	d := decision{action: doReplace}
	if p.ready {
		p.ready = false
		p.startAt = now
	} else {
		p, d = p.afterFailure(now, e.status)
	}
	if now.Sub(p.lastSignalAt) < signalGrace {
		d.resend = p.lastSignal // the daemon died before it could react
	}
	p.lastSignal = 0
	return p, d
}

// afterFailure counts a daemon that never became ready, and schedules the next start or gives up.
func (p policy) afterFailure(now time.Time, status int) (policy, decision) {
	p.failures++
	if p.failures >= maxFailures {
		return p, decision{action: doGiveUp, status: max(status, 1)}
	}
	backoff := clock.Backoff(firstDelay, maxDelay, p.failures-1)
	p.startAt = now.Add(backoff)
	return p, decision{action: doBackOff, duration: backoff}
}
