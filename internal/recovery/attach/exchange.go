package attach

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

const (
	// collectInterval is the time between two checks of the responses.
	collectInterval = time.Second
	// silenceTimeout is how long a mount may go without a new response.
	silenceTimeout = 45 * time.Second
)

// addressee is a mount whose response an exchange waits for.
type addressee struct {
	node   int32
	logDir string // empty for the broker's only one

	last   *attachplan.Response // nil until it has responded
	heard  time.Time            // when last has arrived, or the request was posted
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
	return fmt.Sprintf("broker %d (%s)", a.node, blankControls(a.logDir))
}

// blankControls replaces the control characters in a text from the store by spaces.
func blankControls(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text)
}

// exchange is one request, and the wait for its responses.
type exchange struct {
	Target
	turn     *turn
	request  *attachplan.Request
	mounts   []*addressee
	finished map[string]bool // the store URLs and keys of the final responses
}

// run posts the request, and fails unless all mounts report success. It then withdraws the request,
// so that a mount that restarts does not build directories for a topic that is being created.
func (x *exchange) run(ctx context.Context) error {
	if err := x.turn.post(x.request); err != nil {
		return err
	}
	err := x.await(ctx)
	return cmp.Or(x.turn.post(&attachplan.Request{}), err)
}

func (x *exchange) await(ctx context.Context) error {
	x.finished = map[string]bool{}
	for _, m := range x.mounts {
		m.heard = time.Now()
	}
	for !x.assess() {
		if !clock.Sleep(ctx, collectInterval) {
			return ctx.Err()
		}
		if err := x.collect(ctx); err != nil {
			return err
		}
	}
	return x.failure()
}

// collect reads the responses that may have changed.
func (x *exchange) collect(ctx context.Context) error {
	for _, box := range x.turn.boxes {
		objects, err := box.ListResponses(ctx, x.request.ID)
		if err != nil {
			return fmt.Errorf("%s: %w", box.url, err)
		}
		objects = slices.DeleteFunc(objects, func(o objstore.Info) bool { return x.finished[box.url+o.Key] })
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
				x.finished[box.url+objects[i].Key] = response.Finished
				x.receive(response)
			}
		}
	}
	return nil
}

func (x *exchange) receive(r *attachplan.Response) {
	for _, m := range x.mounts {
		if m.is(r.Node, r.LogDir) && !m.finished() &&
			(m.last == nil || r.Finished || !r.Written.Equal(m.last.Written)) {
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
	return len(pending) == 0 || (failed && !unknown && x.request.Plan != nil)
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
		errs = append(errs, fmt.Errorf("no response for %.0f s from %s; check that tierfs is mounted there%s, is not paused, "+
			"has kafka.bootstrap_servers and kafka.accept_plans, and may use %s/ in %s; then repeat the command, or %s",
			silenceTimeout.Seconds(), strings.Join(silent, ", "), samePath, bucket.MailboxesDir, x.storeURLs(), threeSteps))
	}
	for _, text := range slices.Sorted(maps.Keys(byError)) {
		errs = append(errs, fmt.Errorf("%s: %s", strings.Join(byError[text], ", "), blankControls(text)))
	}
	return errors.Join(errs...)
}
