package realign

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// atEveryStep runs the command with a fault from each of its requests on, with and without a spare
// broker. The same command must then finish the work.
func atEveryStep(t *testing.T, fault func(w *world, interrupt func()) error) {
	for _, brokers := range []int32{3, 4} {
		for step, reached := 1, true; reached && !t.Failed(); step++ {
			inWorld(t, brokers, func(w *world) {
				w.minInSync = int(brokers) - 1
				w.create([]int32{1, 2, 3}, 2, 3)
				ctx, interrupt := context.WithCancel(w.t.Context())
				defer interrupt()
				requests := 0
				w.before = func() error {
					requests++
					if requests < step {
						return nil
					}
					return fault(w, interrupt)
				}
				_, err := Run(ctx, w.options())
				reached = requests >= step
				p := w.partitions["t-0"]
				if changed := !slices.Equal(p.replicas, w.originals["t-0"]); changed && (err == nil || !w.reported()) {
					w.t.Errorf("step %d: the replicas %v are not reported: %v", step, p.replicas, err)
				}
				if !errors.Is(err, errKilled) && len(without(w.originals["t-0"], p.replicas...)) > 0 {
					w.t.Errorf("step %d: the command leaves only the replicas %v: %v", step, p.replicas, err)
				}
				leader := p.leader
				for _, b := range w.brokers {
					b.down = false
				}
				w.finish()
				if p.leader != leader {
					w.t.Errorf("step %d: the leader has changed", step)
				}
			})
		}
	}
}

var errKilled = errors.New("the process was killed")

func TestKilled(t *testing.T) { atEveryStep(t, func(*world, func()) error { return errKilled }) }

func TestConcurrentCommands(t *testing.T) {
	for delay := time.Duration(0); delay < 10*tick; delay += 2 * tick {
		inWorld(t, 3, func(w *world) {
			for range 4 {
				w.create([]int32{1, 2, 3}, 1, 3)
			}
			results := make(chan error)
			for range 2 {
				go func() { results <- w.run() }()
				time.Sleep(delay)
			}
			if first, second := <-results, <-results; !errors.Is(first, errBusy) || second != nil {
				w.t.Errorf("the results are %v and %v", first, second)
			}
			w.wantAligned()
			w.wantAssignments(strings.TrimSpace(strings.Repeat("[1 2] [1 2 3] [1 2 3] ", 4)))
		})
	}
}

func TestNoRemovalWithoutLease(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.create([]int32{1, 2, 3}, 1, 3)
		o := w.options()
		o.Step = func(string) {
			w.SetHook(func(_ context.Context, _, key string) error {
				return map[bool]error{true: errors.New("outage")}[strings.Contains(key, "/lease-")]
			})
			time.Sleep(leaseTimeout)
		}
		if _, err := Run(w.t.Context(), o); !errors.Is(err, errLeaseLost) {
			w.t.Error(err)
		}
		w.wantAssignments("")
	})
}

func TestForeignReassignment(t *testing.T) {
	for _, replicas := range [][]int32{{1, 2, 5}, {1, 5}} {
		for n := 1; n <= 3; n++ {
			inWorld(t, 5, func(w *world) {
				w.brokers[5].rack = "other"
				w.create([]int32{1, 2, 3}, 1, 3)
				p := w.partitions["t-0"]
				w.after(n, func() { p.replicas, p.isr, p.adding = replicas, without(replicas, 5), []int32{5} })
				first, second := w.run(), w.run()
				fewer := len(replicas) < 3
				if !errors.Is(first, errForeign) || (second != nil) != fewer || w.reported() != fewer || len(w.assignments) != n {
					w.t.Errorf("%v after %v: %v, and then %v", replicas, w.assignments, first, second)
				}
			})
		}
	}
}

func TestCanceledReassignment(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.create([]int32{1, 2, 3}, 1, 3)
		w.after(2, func() { w.partitions["t-0"].replicas, w.partitions["t-0"].adding = []int32{1, 2}, nil })
		if err := w.run(); !errors.Is(err, errForeign) {
			w.t.Error(err)
		}
		w.wantAligned()
	})
}

func TestRecreatedTopic(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.create([]int32{1, 2, 3}, 1, 3)
		w.after(1, func() { w.partitions["t-0"].topicID = "new" })
		if err := w.run(); !errors.Is(err, errDeleted) || w.reported() {
			w.t.Error(err)
		}
		w.wantAssignments("[1 2]")
	})
}

func TestDamagedIntent(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.create([]int32{1, 2, 3}, 1, 3)
		j := w.options().journal(catalogtest.Cluster)
		in := bucket.RealignIntent{Topic: "t", TopicID: catalogtest.TopicID, Replicas: []int32{1, 1}}
		w.do(j.Put(w.t.Context(), in))
		invalid, _ := w.Bytes(j.Key(in))
		for _, content := range [][]byte{invalid, invalid[:len(invalid)/2], nil} {
			w.Object(j.Key(in), content, nil)
			if err := w.run(); err == nil || !strings.Contains(err.Error(), j.Key(in)) {
				w.t.Error(err)
			}
		}
		w.wantAssignments("")
	})
}

func TestForeignReassignmentBeforeResume(t *testing.T) {
	inWorld(t, 4, func(w *world) {
		w.create([]int32{1, 3, 4}, 1)
		in := bucket.RealignIntent{Topic: "t", TopicID: catalogtest.TopicID, Replicas: []int32{1, 2}, Spare: new(int32(3))}
		w.do(w.options().journal(catalogtest.Cluster).Put(w.t.Context(), in))
		if err := w.run(); !strings.Contains(fmt.Sprint(err), "it keeps [1 3 4]") {
			w.t.Error(err)
		}
		w.finish()
		w.wantAssignments("")
	})
}

// Kafka has rejected the first assignment of an earlier command, and also rejects the unchanged one.
func TestIntentOfUnchangedPartition(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.create([]int32{1, 2, 3}, 1, 3)
		w.brokers[2].cordoned = true
		in := bucket.RealignIntent{Topic: "t", TopicID: catalogtest.TopicID, Replicas: []int32{1, 2, 3}, Replace: []int32{3}, Leader: 1}
		w.do(w.options().journal(catalogtest.Cluster).Put(w.t.Context(), in))
		if err := w.run(); err != nil || w.reported() {
			w.t.Errorf("the error is %v, and t-0 is reported: %t", err, w.reported())
		}
	})
}
