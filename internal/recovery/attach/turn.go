package attach

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

const (
	// renewInterval is how often a command writes its request again, to show that it is running.
	renewInterval = 10 * time.Second
	// abandonedAfter is how long another command's request must be unchanged to be replaced.
	abandonedAfter = 3 * renewInterval
)

// threeSteps is the remedy for all failures to reach the mounts through the store.
const threeSteps = "attach in three steps, beginning with --generate"

// mailbox is the cluster's mailbox in one store.
type mailbox struct {
	attachplan.Mailbox
	url string
}

// turn is the time in which one command has the cluster's mailboxes. It lasts from before the command
// looks for earlier plans until it has finished, so no command discards the plan of a running one.
//
// No write is conditional. A command that finds its request replaced stops.
type turn struct {
	boxes   []mailbox
	request *attachplan.Request // the posted one; only keep uses it until ended is closed
	next    chan *attachplan.Request
	ended   chan struct{} // closed when keep has returned err
	err     error
}

// takeTurn waits for the other commands, and calls f. The context of f ends if the turn is lost.
func (t Target) takeTurn(ctx context.Context, cluster string, f func(context.Context, *turn) error) error {
	own := &turn{request: &attachplan.Request{ID: attachplan.NewID()}, next: make(chan *attachplan.Request), ended: make(chan struct{})}
	for _, s := range t.Stores {
		own.boxes = append(own.boxes, mailbox{attachplan.Mailbox{Store: s.Store, Prefix: s.Prefix, Cluster: cluster}, s.URL})
	}
	defer own.clear(ctx)
	if err := own.take(ctx, func() { t.progress("waiting for another attach to this cluster", 0, 1) }); err != nil {
		return err
	}
	// An interrupted command still posts the request that discards its plan.
	keeping, stopKeeping := context.WithCancel(context.WithoutCancel(ctx))
	defer stopKeeping()
	working, stopWorking := context.WithCancel(ctx)
	defer stopWorking()
	go func() {
		own.err = own.keep(keeping)
		close(own.ended)
		stopWorking()
	}()
	err := f(working, own)
	if err != nil && working.Err() != nil && ctx.Err() == nil {
		return own.err
	}
	close(own.next)
	defer time.AfterFunc(renewInterval, stopKeeping).Stop()
	<-own.ended
	return err
}

// take posts the request when no running command has one, and checks that it has stayed.
func (t *turn) take(ctx context.Context, waiting func()) error {
	var seen []attachplan.Posted
	for changed := time.Now(); ; {
		others, held, err := t.peek(ctx)
		if err != nil || held {
			return err
		}
		if !slices.Equal(others, seen) {
			seen = others
			changed = time.Now()
		}
		if len(others) > 0 && time.Since(changed) < abandonedAfter {
			waiting()
		} else if err := t.write(ctx); err != nil {
			return err
		}
		if !clock.Sleep(ctx, collectInterval) {
			return ctx.Err()
		}
	}
}

// keep posts each next request, and renews it, until t.next is closed or the turn is lost.
func (t *turn) keep(ctx context.Context) error {
	for {
		request := t.request
		select {
		case request = <-t.next:
		case <-time.After(renewInterval):
		}
		if request == nil {
			return nil
		}
		if _, held, err := t.peek(ctx); err != nil {
			return err
		} else if !held {
			return errors.New("another attach to this cluster has taken over; repeat the command when it has finished")
		}
		t.request = request
		if err := t.write(ctx); err != nil {
			return err
		}
	}
}

// post gives a request an id, and has it replace the posted one. It fails if the turn is lost.
func (t *turn) post(request *attachplan.Request) error {
	request.ID = attachplan.NewID()
	select {
	case t.next <- request:
		return nil
	case <-t.ended:
		return t.err
	}
}

// peek returns the requests of other commands. held is set if each mailbox has this command's.
func (t *turn) peek(ctx context.Context) (others []attachplan.Posted, held bool, _ error) {
	held = true
	for _, box := range t.boxes {
		posted, err := box.Peek(ctx)
		if err != nil {
			return nil, false, box.explain(err)
		}
		held = held && posted.ID == t.request.ID
		if posted.ID != t.request.ID && posted.ID != "" {
			others = append(others, posted)
		}
	}
	return others, held, nil
}

func (t *turn) write(ctx context.Context) error {
	t.request.Written = time.Now()
	for _, box := range t.boxes {
		if err := box.Post(ctx, t.request); err != nil {
			return box.explain(err)
		}
	}
	return nil
}

// explain adds the store and the remedy to a failure to post a request.
func (m mailbox) explain(err error) error {
	remedy := "use credentials that may write to the store of the target's mounts"
	if errors.Is(err, codec.ErrKey) {
		remedy = "use the identity of the target's mounts, add --encryption-decrypt-only if they do not encrypt"
	} else if strings.Contains(err.Error(), "store.s3.sse") {
		remedy += ", use the same store.s3.sse and store.s3.sse_kms_key as those mounts"
	} else if objstore.Retryable(err) {
		return fmt.Errorf("%s: %w; repeat the command", m.url, err)
	}
	return fmt.Errorf("%s: %w; %s, or %s", m.url, err, remedy, threeSteps)
}

// clear removes the request and its responses, even if ctx has ended. It ignores errors, because
// the mounts delete a request that has expired.
func (t *turn) clear(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), renewInterval)
	defer cancel()
	for _, box := range t.boxes {
		if posted, _ := box.Peek(ctx); posted.ID == t.request.ID {
			_ = box.Clear(ctx)
		}
	}
}
