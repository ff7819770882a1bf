package attach

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/format/attachplan"
	"github.com/tierfs/tierfs/internal/format/keyring"
	"github.com/tierfs/tierfs/objstore"
)

const (
	// collectInterval is the time between two checks of the responses.
	collectInterval = time.Second
	// silenceTimeout is how long a mount may go without a new response.
	silenceTimeout = 45 * time.Second
	// renewInterval is how often a command writes its request again, to show that it still waits.
	renewInterval = 10 * time.Second
	// abandonedAfter is how long another command's request must be unchanged to be replaced.
	abandonedAfter = 3 * renewInterval
)

// addressee is a mount whose response an exchange waits for.
type addressee struct {
	node   int32
	logDir string // empty for the broker's only one

	last   *attachplan.Response // nil until it has responded
	heard  time.Time            // when last has arrived, or the wait has begun
	silent bool                 // it has exceeded silenceTimeout
	shown  string               // the last state that was reported
}

func (a *addressee) is(node int32, logDir string) bool {
	return attachplan.AddressOf(a.node, a.logDir).Matches(node, logDir)
}

func (a *addressee) finished() bool { return a.last != nil && a.last.Finished }

func (a *addressee) String() string {
	if a.logDir == "" {
		return fmt.Sprintf("broker %d", a.node)
	}
	return fmt.Sprintf("broker %d (%s)", a.node, printable(a.logDir))
}

// printable replaces the control characters in a text from the store.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text)
}

// mailbox is the cluster's mailbox in one store.
type mailbox struct {
	attachplan.Mailbox
	url      string
	written  time.Time       // when the exchange last wrote its request
	other    string          // the revision of another command's request, or empty
	changed  time.Time       // when that revision was first seen
	finished map[string]bool // the keys of the final responses
}

// exchange is one request, and the wait for its responses.
//
// Commands take turns at a mailbox. That needs no atomic write: a command whose request was replaced
// waits and writes it again, and a mount can serve a request any number of times.
type exchange struct {
	Target
	request *attachplan.Request
	mounts  []*addressee
	boxes   []*mailbox
	// exclusive makes the exchange fail instead of waiting for a command that is still running.
	exclusive bool
	posted    bool // a mount may have seen the request
}

func (t Target) newExchange(cluster string, request *attachplan.Request, mounts []*addressee) *exchange {
	request.ID = attachplan.NewID()
	x := &exchange{Target: t, request: request, mounts: mounts}
	for _, s := range t.Stores {
		box := attachplan.Mailbox{Store: s.Store, Prefix: s.Prefix, Cluster: cluster}
		x.boxes = append(x.boxes, &mailbox{Mailbox: box, url: s.URL, finished: map[string]bool{}})
	}
	return x
}

// run fails unless all mounts report success. It removes the request before it returns.
func (x *exchange) run(ctx context.Context) error {
	defer x.clear(ctx)
	for {
		held, err := x.hold(ctx)
		if err != nil {
			return err
		}
		if held {
			if err := x.collect(ctx); err != nil {
				return err
			}
			if x.assess() {
				return x.failure()
			}
		} else {
			x.progress("waiting for another attach to this cluster", 0, 1)
			for _, m := range x.mounts {
				m.heard = time.Time{}
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(collectInterval):
		}
	}
}

// hold writes or renews the request in each mailbox. It stops at one that another command uses. All
// commands take the stores in the same order, so they cannot wait for each other.
func (x *exchange) hold(ctx context.Context) (held bool, _ error) {
	for _, box := range x.boxes {
		posted, err := box.Peek(ctx)
		if err != nil {
			return false, fmt.Errorf("%s: %w", box.url, err)
		}
		if posted.ID == x.request.ID && time.Since(box.written) < renewInterval {
			continue
		}
		other := ""
		if posted.ID != x.request.ID && posted.ID != "" {
			other = posted.ID + posted.Revision
		}
		if other != box.other {
			if x.exclusive && box.other != "" {
				return false, errors.New("another attach to this cluster is running; repeat the command when it has finished")
			}
			box.other = other
			box.changed = time.Now()
		}
		if other != "" && time.Since(box.changed) < abandonedAfter {
			return false, nil
		}
		box.other = ""
		box.written = time.Now()
		x.request.Written = box.written
		err = box.Post(ctx, x.request)
		x.posted = x.posted || err == nil || ctx.Err() != nil
		if err != nil {
			return false, fmt.Errorf("%s: %w; %s", box.url, err, postRemedy(err))
		}
	}
	return true, nil
}

func postRemedy(err error) string {
	const steps = ", or attach in three steps, beginning with --generate"
	if errors.Is(err, keyring.ErrKey) {
		return "use the identity of the target's mounts, add --encryption-decrypt-only if they do not encrypt" + steps
	}
	return "use credentials that may write to the store of the target's mounts" + steps
}

// collect reads the responses that may have changed.
func (x *exchange) collect(ctx context.Context) error {
	for _, box := range x.boxes {
		objects, err := box.ListResponses(ctx, x.request.ID)
		if err != nil {
			return fmt.Errorf("%s: %w", box.url, err)
		}
		objects = slices.DeleteFunc(objects, func(o objstore.Info) bool { return box.finished[o.Key] })
		responses := make([]*attachplan.Response, len(objects))
		var group errgroup.Group
		group.SetLimit(parallel)
		for i, o := range objects {
			group.Go(func() (err error) {
				responses[i], err = box.Response(ctx, o)
				if errors.Is(err, objstore.ErrNotFound) {
					return nil
				}
				return err
			})
		}
		if err := group.Wait(); err != nil {
			return fmt.Errorf("%s: %w", box.url, err)
		}
		for i, response := range responses {
			if response != nil {
				box.finished[objects[i].Key] = response.Finished
				x.receive(response)
			}
		}
	}
	return nil
}

func (x *exchange) receive(r *attachplan.Response) {
	for _, m := range x.mounts {
		if m.is(r.Node, r.LogDir) && !m.finished() && (m.last == nil || r.Finished || !r.Written.Equal(m.last.Written)) {
			m.last = r
			m.heard = time.Now()
		}
	}
}

// assess reports the progress, and returns whether the wait is over. A failure ends a preparation
// as soon as it is known of every mount whether it responds.
func (x *exchange) assess() (over bool) {
	var pending []string
	failed, unknown := false, false
	for _, m := range x.mounts {
		if m.heard.IsZero() {
			m.heard = time.Now()
		}
		m.silent = !m.finished() && time.Since(m.heard) > silenceTimeout
		if state := x.stateOf(m); state != m.shown && x.MountProgress != nil {
			m.shown = state
			x.MountProgress(m.String(), state)
		}
		if !m.finished() && !m.silent {
			pending = append(pending, m.String())
			unknown = unknown || m.last == nil
		} else if m.silent || m.last.Error != "" {
			failed = true
		}
	}
	if len(pending) > 0 {
		x.progress("waiting for "+listSome(pending, ", "), int64(len(x.mounts)-len(pending)), int64(len(x.mounts)))
	}
	return len(pending) == 0 || failed && !unknown && x.request.Plan != nil
}

// stateOf describes a mount. The text changes only a few times, and is at first empty.
func (x *exchange) stateOf(m *addressee) string {
	switch r := m.last; {
	case m.silent:
		return "no response"
	case r == nil:
		return ""
	case r.Error != "":
		return "failed"
	case x.request.Plan == nil && r.Finished:
		return "discarded plan " + x.request.Discard
	case x.request.Plan == nil:
		return "discarding plan " + x.request.Discard
	case r.Finished:
		return "prepared"
	default:
		return fmt.Sprintf("preparing, %d%%", 10*(10*r.Done/max(r.Total, r.Done, 1)))
	}
}

// failure names all mounts that are silent or have failed. Those with the same error share a line.
func (x *exchange) failure() error {
	var silent []string
	byError := map[string][]string{}
	samePath := ""
	for _, m := range x.mounts {
		if m.silent {
			silent = append(silent, m.String())
			if m.logDir != "" && x.request.Plan != nil {
				samePath = " under the broker's path"
			}
		} else if m.finished() && m.last.Error != "" {
			byError[m.last.Error] = append(byError[m.last.Error], m.String())
		}
	}
	var errs []error
	if len(silent) > 0 {
		var urls []string
		for _, box := range x.boxes {
			urls = append(urls, box.url)
		}
		errs = append(errs, fmt.Errorf("no response for %.0f s from %s; check that tierfs 0.4.0 or later is mounted there%s, is not paused, "+
			"has kafka.bootstrap_servers and kafka.accept_plans, and uses %s (--target-store names another store); "+
			"then repeat the command, or attach in three steps, beginning with --generate",
			silenceTimeout.Seconds(), strings.Join(silent, ", "), samePath, strings.Join(urls, " or ")))
	}
	for _, text := range slices.Sorted(maps.Keys(byError)) {
		errs = append(errs, fmt.Errorf("%s: %s", strings.Join(byError[text], ", "), printable(text)))
	}
	return errors.Join(errs...)
}

// clear removes the request and its responses, even if ctx has ended. It ignores errors, because
// the mounts delete a request that has expired.
func (x *exchange) clear(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), renewInterval)
	defer cancel()
	for _, box := range x.boxes {
		if posted, _ := box.Peek(ctx); posted.ID == x.request.ID {
			_ = box.Clear(ctx)
		}
	}
}
