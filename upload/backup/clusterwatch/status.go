package clusterwatch

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// Status describes how fresh the state is.
type Status struct {
	Cluster  string    // the id in the latest state
	Captured time.Time // of the latest state; zero if there is none
	Saved    time.Time // when the state in the store was captured; zero if unknown
	Topics   int       // the number of existing topics
	Groups   int       // the number of groups with offsets in them
	// Writer is the name of the other volume whose mount reads the whole state, or empty. Saved,
	// Topics, Groups and Progress are then what that mount has reported.
	Writer string
	clusterstate.Progress
	// Cause names the first step that fails, and is empty if none does.
	Cause Cause
	Err   error
	Since time.Time // when that step began to fail
}

// Cause classifies a failure.
type Cause string

// These are the causes of a failure.
const (
	CauseSettings   Cause = "settings"   // client.properties is invalid, or the server is not of this cluster
	CauseConnection Cause = "connection" // the topics cannot be listed
	CauseIncomplete Cause = "incomplete" // a part of the state cannot be read
	CauseStore      Cause = "store"      // the state or a recovery point cannot be saved
)

// settingsError marks an error that persists until the operator corrects a setting.
type settingsError struct{ error }

func (e settingsError) Unwrap() error { return e.error }

// Status returns the watcher's status.
func (w *Watcher) Status() (s Status) {
	if latest := w.Latest(); latest != nil {
		topics, groups := knownNames(latest)
		s.Cluster = latest.Cluster
		s.Captured = latest.Captured
		s.Topics = len(topics)
		s.Groups = len(groups)
	}
	if stored := w.saver.stored.Load(); stored != nil {
		s.Saved = stored.Captured
	}
	s.Progress = *w.progress.Load()
	if l := w.followed.Load(); l != nil {
		s.Writer = l.Volume
		s.Saved = l.Saved
		s.Topics = l.Topics
		s.Groups = l.Groups
		s.Progress = l.Progress
	}
	causes := []Cause{CauseConnection, CauseStore, CauseIncomplete}
	for i, c := range []*condition{w.connection, w.saving, w.parts} {
		s.Since, s.Err = c.get()
		if s.Err != nil {
			s.Cause = causes[i]
			break
		}
	}
	wrongServer := errors.Is(s.Err, errOtherCluster) || errors.Is(s.Err, kafkaclient.ErrReadReplica)
	if wrongServer || errors.As(s.Err, &settingsError{}) {
		s.Cause = CauseSettings
	}
	return s
}

// incomplete returns the failures of a state that need the operator's attention, or nil.
func incomplete(s *clusterstate.State) error {
	var failures []string
	for _, f := range s.Failures {
		if f.Part != clusterstate.PartACLs || !s.NoAuthorizer {
			failures = append(failures, string(f.Part)+": "+f.Error)
		}
	}
	if failures == nil {
		return nil
	}
	return errors.New(strings.Join(failures, "; "))
}

// condition tracks whether a step fails, and logs its changes at a limited rate.
type condition struct {
	log                *slog.Logger
	failing, recovered string // log messages
	limit              *rate.Limiter
	logged             string // the last error in the log; empty after a recovery

	mu    sync.Mutex // guards the fields below
	err   error
	since time.Time
}

func newCondition(log *slog.Logger, failing, recovered string) *condition {
	return &condition{
		log: log, failing: failing, recovered: recovered, limit: rate.NewLimiter(rate.Every(15*time.Minute), 5),
	}
}

func (c *condition) get() (since time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.since, c.err
}

// set records the result of the step. Only one goroutine may call it.
func (c *condition) set(err error) {
	c.mu.Lock()
	c.err = err
	c.since = cmp.Or(c.since, time.Now())
	if err == nil || errors.Is(err, errSuspended) {
		c.err = nil
		c.since = time.Time{}
	}
	c.mu.Unlock()
	switch {
	case errors.Is(err, errSuspended): // the mount reports the reason
	case err == nil && c.logged != "":
		c.logged = ""
		c.log.Info(c.recovered)
	case err != nil && err.Error() != c.logged && c.limit.Allow():
		c.logged = err.Error()
		level := slog.LevelWarn
		if errors.Is(err, errNoCluster) || errors.Is(err, syscall.ECONNREFUSED) { // normal until the broker has started
			level = slog.LevelInfo
		}
		c.log.Log(context.Background(), level, c.failing, "err", err)
	}
}
