package kafkaapi

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// tasks are the goroutines of one request. The zero value runs any number of them at a time.
type tasks struct{ group errgroup.Group }

func (t *tasks) setLimit(n int) { t.group.SetLimit(n) }

func (t *tasks) start(task func()) {
	t.group.Go(func() (err error) {
		defer func() {
			if cause := recover(); cause != nil {
				err = fmt.Errorf("%v\n%s", cause, debug.Stack())
			}
		}()
		task()
		return nil
	})
}

// wait returns when all tasks have. It repeats the panic of a task on the goroutine of the connection,
// where a panic ends only that connection.
func (t *tasks) wait() {
	if err := t.group.Wait(); err != nil {
		panic(err)
	}
}

// race runs tasks in parallel, and cancels the remaining ones shortly after the first has a result.
type race struct {
	ctx    context.Context
	cancel context.CancelFunc
	linger time.Duration
	won    sync.Once
	timer  *time.Timer // nil until a task has won
}

func newRace(ctx context.Context, linger time.Duration) *race {
	r := &race{linger: linger}
	r.ctx, r.cancel = context.WithCancel(ctx)
	return r
}

// run returns when the tasks of all slots have.
func (r *race) run(slots []*slot, task func(context.Context, *slot) (won bool)) {
	var running tasks
	for _, s := range slots {
		running.start(func() {
			if task(r.ctx, s) {
				r.won.Do(func() { r.timer = time.AfterFunc(r.linger, r.cancel) })
			}
		})
	}
	running.wait()
}

func (r *race) end() {
	if r.timer != nil {
		r.timer.Stop()
	}
	r.cancel()
}
