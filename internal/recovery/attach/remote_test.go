package attach

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

func (c *fakeCluster) mailbox() attachplan.Mailbox {
	return attachplan.Mailbox{Store: bucket.Plain(c.bucket), Prefix: catalogtest.Prefix, Cluster: targetID}
}

// listen has mounts serve the requests in the store until the test ends. Each preparation takes the
// given time.
func listen(t *testing.T, takes time.Duration, mounts ...*fakeMount) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	t.Cleanup(cancel)
	for _, m := range mounts {
		running.Go(func() {
			served := ""
			for {
				select {
				case <-ctx.Done():
					return
				case <-time.After(attachplan.PollInterval):
				}
				if posted, _ := m.c.mailbox().Peek(ctx); posted.ID != "" && posted.ID != served {
					served = posted.ID
					m.serve(ctx, served, takes)
				}
			}
		})
	}
}

func (m *fakeMount) serve(ctx context.Context, id string, takes time.Duration) {
	request, err := m.c.mailbox().Request(ctx, id)
	if err != nil {
		return
	}
	respond := func(r attachplan.Response) {
		r.Written, r.Node, r.LogDir = time.Now(), m.info.Node, m.info.Path
		_ = m.c.mailbox().Respond(ctx, id, m.info.Volume, &r) // fails when the test has ended
	}
	i := slices.IndexFunc(request.Shares, func(s attachplan.Share) bool { return s.Matches(m.info.Node, m.info.Path) })
	switch {
	case request.Discard != "":
		if c, missing := attachplan.Read(ctx, bucket.Plain(m.c.bucket), catalogtest.Prefix, m.info.Volume, request.Discard); missing == nil {
			_, err = m.DiscardAttach(ctx, must(json.Marshal(c.Plan)))
		}
	case i < 0:
		return
	default:
		var result admin.AttachResult
		result, err = m.PrepareAttach(ctx, admin.AttachRequest{Plan: must(json.Marshal(request.Plan)), Partitions: request.Shares[i].Partitions}, nil)
		err = errors.Join(err, refusals(result))
		for done := time.Duration(0); done < takes; done += attachplan.ResponseInterval {
			respond(attachplan.Response{Done: int64(done), Total: int64(takes)})
			time.Sleep(attachplan.ResponseInterval)
		}
	}
	final := attachplan.Response{Finished: true}
	if err != nil {
		final.Error = "\x1b" + err.Error()
	}
	respond(final)
}

func (c *fakeCluster) runRemote(ctx context.Context, o Options) (*Report, error) {
	return Run(ctx, c.target(), nil, o, func(*Proposal) {})
}

func (c *fakeCluster) checkMailboxEmpty(t *testing.T) {
	t.Helper()
	for _, key := range c.bucket.Keys() {
		if strings.Contains(key, bucket.MailboxesDir) {
			t.Errorf("%s is left", key)
		}
	}
}

// The preparation outlasts all timeouts, and one broker has two log directories.
func TestRunThroughTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, c := newLostCluster(t).options(t), newCluster(t, 1, 2)
		listen(t, 2*stallTimeout, c.mounts...)
		target := c.target()
		states := map[string][]string{}
		target.MountProgress = func(mount, state string) { states[mount] = append(states[mount], state) }
		if report := must(Run(t.Context(), target, nil, o, func(*Proposal) {})); !report.Complete {
			t.Fatalf("got %+v", report)
		}
		c.checkAttached(t)
		c.checkMailboxEmpty(t)
		for _, mount := range []string{"broker 11", "broker 12 (/nonexistent/target1)", "broker 12 (/nonexistent/target2)"} {
			if got := states[mount]; len(got) != 11 || got[5] != "preparing, 50%" || got[10] != "prepared" {
				t.Errorf("%s: %q", mount, got)
			}
		}
		puts := c.bucket.Count("put")
		if preview := must(Preview(t.Context(), target, nil, o)); len(preview.Attached) != 2 || c.bucket.Count("put") != puts {
			t.Errorf("the preview of a repeat: %+v", preview)
		}
		began := time.Now()
		if report := must(c.runRemote(t.Context(), o)); !report.Complete || time.Since(began) >= attachplan.PollInterval {
			t.Errorf("a repeat took %v: %+v", time.Since(began), report)
		}
		c.checkMailboxEmpty(t)
	})
}

func TestSilentMountIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, c := newLostCluster(t).options(t), newCluster(t, 1, 1)
		listen(t, 0, c.mounts[0])
		_, err := c.runRemote(t.Context(), o)
		if got := fmt.Sprint(err); !strings.Contains(got, "from broker 12;") || strings.Contains(got, "broker 11") || strings.Contains(got, "not removed") {
			t.Errorf("got %v", err)
		}
		if len(c.topics) > 0 || len(c.unused()) > 0 {
			t.Errorf("topics %v, unused directories %v", c.topics, c.unused())
		}
		c.checkMailboxEmpty(t)
		listen(t, 0, c.mounts[1])
		if report := must(c.runRemote(t.Context(), o)); !report.Complete {
			t.Errorf("the repeat: %+v", report)
		}
		c.checkAttached(t)
	})
}

func TestRefusalReachesTheCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, c := newLostCluster(t).options(t), newCluster(t, 1, 1)
		c.mounts[1].dirs["users-0"] = &fakeDir{plan: &attachplan.Plan{}, opened: true}
		listen(t, 0, c.mounts...)
		_, err := c.runRemote(t.Context(), o)
		if fmt.Sprint(err) != "broker 12:  users-0: the directory exists" || len(c.topics) > 0 || len(c.unused()) > 0 {
			t.Errorf("got %q, topics %v, unused directories %v", err, c.topics, c.unused())
		}
	})
}

// The command is killed or interrupted at many times, and then repeated.
func TestRunThroughTheStoreIsRepeatable(t *testing.T) {
	for after := 1500 * time.Millisecond; after < 24*time.Second; after += 2 * time.Second {
		for _, killed := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				o, c := newLostCluster(t).options(t), newCluster(t, 1, 2)
				listen(t, 2*attachplan.ResponseInterval, c.mounts...)
				ctx, cancel := context.WithTimeout(t.Context(), after)
				defer cancel()
				target := c.target()
				if killed {
					target.Stores[0].Store = bucket.Plain(mortalStore{c.bucket, ctx})
				}
				_, _ = Run(ctx, target, nil, o, func(*Proposal) {})
				if !killed && len(c.topics) == 0 && len(c.unused()) > 0 {
					t.Errorf("interrupted after %v: the directories %v are left", after, c.unused())
				}
				if report, err := c.runRemote(t.Context(), o); err != nil {
					t.Fatalf("killed %t after %v: the repeat gave %+v, %v", killed, after, report, err)
				}
				c.checkAttached(t)
			})
		}
	}
}

func TestCommandsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, c := newLostCluster(t).options(t), newCluster(t, 1, 1)
		listen(t, 2*abandonedAfter, c.mounts...)
		var running sync.WaitGroup
		for _, topic := range []string{"orders", "users"} {
			own := o
			own.Topics = []string{topic}
			running.Go(func() {
				if report, err := c.runRemote(t.Context(), own); err != nil || len(report.Topics) != 1 {
					t.Errorf("%s: %+v, %v", topic, report, err)
				}
			})
		}
		running.Wait()
	})
}

// The command is killed before any mount has seen its plan, and is repeated at once.
func TestRepeatWhileThePlanIsPosted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, c := newLostCluster(t).options(t), newCluster(t, 1, 1)
		listen(t, 0, c.mounts...)
		request := &attachplan.Request{ID: attachplan.NewID(), Plan: must(Generate(t.Context(), c.target(), o)).Plan}
		for _, node := range request.Plan.Nodes() {
			request.Shares = append(request.Shares, attachplan.Share{Address: attachplan.AddressOf(node, ""), Partitions: []string{"users-0"}})
		}
		must(0, c.mailbox().Post(t.Context(), request))
		if _, err := c.runRemote(t.Context(), o); err != nil {
			t.Fatal(err)
		}
		c.checkAttached(t)
		c.checkMailboxEmpty(t)
	})
}

// slowCreation is a cluster whose controller takes a minute to create topics.
type slowCreation struct{ *fakeCluster }

func (c slowCreation) CreateTopics(ctx context.Context, topics []*attachplan.Topic, validateOnly bool) (Creation, error) {
	if !validateOnly {
		time.Sleep(time.Minute)
	}
	return c.fakeCluster.CreateTopics(ctx, topics, validateOnly)
}

// The second command must not take the plan of the first for that of an interrupted run. It begins
// while the first prepares, or while the first creates the topics.
func TestRunningPlanIsNotDiscarded(t *testing.T) {
	for _, after := range []time.Duration{20500 * time.Millisecond, 80500 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			o, c := newLostCluster(t).options(t), newCluster(t, 1, 1)
			listen(t, time.Minute, c.mounts...)
			var running sync.WaitGroup
			running.Go(func() {
				time.Sleep(after)
				if report, err := c.runRemote(t.Context(), o); err != nil || !report.Complete || !report.Topics[0].Existed {
					t.Errorf("the second command after %v: %+v, %v", after, report, err)
				}
			})
			target := c.target()
			target.Kafka = slowCreation{c}
			if report, err := Run(t.Context(), target, nil, o, func(*Proposal) {}); err != nil || !report.Complete {
				t.Errorf("the first command: %+v, %v", report, err)
			}
			running.Wait()
			c.checkAttached(t)
		})
	}
}

// Another command replaces the request, as it does if this one was suspended.
func TestDisplacedCommandStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, c := newLostCluster(t).options(t), newCluster(t, 1, 1)
		listen(t, time.Minute, c.mounts...)
		other := &attachplan.Request{ID: attachplan.NewID()}
		time.AfterFunc(15500*time.Millisecond, func() { must(0, c.mailbox().Post(t.Context(), other)) })
		_, err := c.runRemote(t.Context(), o)
		posted := must(c.mailbox().Peek(t.Context()))
		if !strings.Contains(fmt.Sprint(err), "has taken over") || len(c.topics) > 0 || posted.ID != other.ID {
			t.Errorf("got %v, topics %v, request %+v", err, c.topics, posted)
		}
	})
}

// These mistakes are reported at once, before the source is read.
func TestMistakesAreReportedAtOnce(t *testing.T) {
	for want, mistake := range map[string]func(*fakeCluster, *Target){
		"no running mount of broker 11, 12 of cluster T": func(_ *fakeCluster, target *Target) {
			target.Stores[0].Prefix = "mistyped"
		},
		"no running mount of broker 13 of cluster T": func(c *fakeCluster, _ *Target) {
			c.brokers = append(c.brokers, Broker{Node: 13})
			c.bucket.Replica("of-another-cluster", 13, 0)
		},
		"use the same store.s3.sse": func(c *fakeCluster, _ *Target) {
			denied := fmt.Errorf("%w: store.s3.sse is not set", objstore.ErrAuth)
			c.bucket.SetHook(func(_ context.Context, op, _ string) error { return map[string]error{"put": denied}[op] })
		},
		"use credentials that may write": func(c *fakeCluster, _ *Target) {
			c.bucket.SetHook(func(_ context.Context, op, _ string) error { return map[string]error{"put": objstore.ErrAuth}[op] })
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, c := newLostCluster(t), newCluster(t, 1, 1)
			o, target := s.options(t), c.target()
			mistake(c, &target)
			began, lists := time.Now(), s.Count("list")
			_, err := Run(t.Context(), target, nil, o, func(*Proposal) {})
			if !strings.Contains(fmt.Sprint(err), want) || time.Since(began) > 0 || s.Count("list") != lists {
				t.Errorf("want %q, got after %v: %v", want, time.Since(began), err)
			}
			c.checkMailboxEmpty(t)
		})
	}
}

func TestDiscardByID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, plan := preparedCluster(t)
		listen(t, 0, c.mounts...)
		if err := DiscardByID(t.Context(), c.target(), nil, attachplan.NewID()); err == nil {
			t.Error("an unknown plan was discarded")
		}
		// The brokers have yet to open the directories of this topic.
		must(c.CreateTopics(t.Context(), []*attachplan.Topic{&plan.Topics[1]}, false))
		must(0, DiscardByID(t.Context(), c.target(), nil, plan.ID))
		for _, m := range c.mounts {
			if len(m.dirs) != 1 || m.dirs["users-0"] == nil {
				t.Errorf("%s has %v", m.info.Path, m.dirs)
			}
		}
	})
}

// mortalStore changes nothing once a context has ended, like a killed command.
type mortalStore struct {
	objstore.Store
	life context.Context
}

func (s mortalStore) Put(_ context.Context, key string, body objstore.Body, o objstore.PutOptions) (objstore.PutResult, error) {
	if err := s.life.Err(); err != nil {
		return objstore.PutResult{}, err
	}
	return s.Store.Put(s.life, key, body, o)
}

func (s mortalStore) Delete(_ context.Context, keys ...string) error {
	if err := s.life.Err(); err != nil {
		return err
	}
	return s.Store.Delete(s.life, keys...)
}
