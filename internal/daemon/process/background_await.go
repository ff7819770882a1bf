package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/metrics/status"
)

const (
	// ownershipTimeout is how long a mount in the background waits for the result of taking ownership.
	ownershipTimeout = 30 * time.Second
	// firstResponseTimeout is how long it waits for the store's first response.
	firstResponseTimeout = 5 * time.Second
	statusPoll           = 50 * time.Millisecond
)

// statusFunc is [admin.Client.Status].
type statusFunc func(ctx context.Context, topics bool) (status.Status, error)

// warnOfProblems calls warn for each problem of a new mount. A failed status request is not
// reported.
func warnOfProblems(ctx context.Context, runDir, point string, takesOwnership bool, warn func(string)) {
	client, _, err := admin.Connect(runDir, point)
	if err != nil {
		return
	}
	if problem := awaitStore(ctx, client.Status); problem != "" {
		warn(problem + "; see `tierfs status`")
	}
	if problem := awaitKey(ctx, client.Status); problem != "" {
		warn(problem + "; see `tierfs status`")
	}
	for _, problem := range awaitProblems(ctx, client.Status, takesOwnership) {
		text := problem.Problem
		if problem.Detail != "" {
			text += " (" + problem.Detail + ")"
		}
		warn(text + "; see `tierfs status`")
	}
}

// awaitStore waits for the result of a mount's first request to its store, which the daemon sends
// only after reads work. It returns the problem, or "" if the store has responded.
func awaitStore(ctx context.Context, status statusFunc) string {
	for deadline := time.Now().Add(firstResponseTimeout); ; time.Sleep(statusPoll) {
		switch s, err := status(ctx, false); {
		case err != nil || s.Store.Reachable:
			return ""
		case s.Store.Error != storeconn.ErrNoResponseYet.Error():
			return "the store is unreachable: " + s.Store.Error
		case time.Now().After(deadline):
			return fmt.Sprintf("the store has not responded within %s", firstResponseTimeout)
		}
	}
}

// awaitKey waits until a mount that encrypts has checked its identity against a reachable store. It
// returns the problem, or "".
func awaitKey(ctx context.Context, status statusFunc) string {
	for deadline := time.Now().Add(firstResponseTimeout); ; time.Sleep(statusPoll) {
		s, err := status(ctx, false)
		switch e := s.Encryption; {
		case err != nil || e == nil:
			return ""
		case e.Error != "" && e.State == "on":
			return "nothing is uploaded or evicted: " + e.Error
		case e.Error != "":
			return e.Error
		case e.State != "on" || e.Key != "" || !s.Store.Reachable:
			return e.Warning
		case time.Now().After(deadline):
			return fmt.Sprintf("the mount has no encryption key after %s", firstResponseTimeout)
		}
	}
}

// awaitProblems waits until a new mount knows whether it owns its volume, and returns its problems.
// It omits those for which the command prints a warning or an error of its own.
func awaitProblems(ctx context.Context, status statusFunc, takesOwnership bool) (list []status.Problem) {
	s, err := status(ctx, false)
	deadline := time.Now().Add(firstResponseTimeout)
	for err == nil && s.Store.Reachable && !s.Owner && !s.Disowned && time.Now().Before(deadline) {
		time.Sleep(statusPoll)
		s, err = status(ctx, false)
	}
	printed := map[string]bool{"store-away": true, "encryption-key": true, "encryption-settings": true, "not-owner": takesOwnership}
	for _, problem := range s.Problems {
		if !printed[problem.Code] {
			list = append(list, problem)
		}
	}
	return list
}

// awaitOwnership waits until a new mount with store.take_ownership owns its volume. The daemon
// claims it only after reads work.
func awaitOwnership(ctx context.Context, runDir, point string) error {
	client, _, err := admin.Connect(runDir, point)
	if err != nil {
		return err
	}
	for deadline := time.Now().Add(ownershipTimeout); ; time.Sleep(statusPoll) {
		switch s, err := client.Status(ctx, false); {
		case err != nil || s.Owner:
			return err
		case s.Disowned:
			return errors.New(s.OwnerWhy)
		case time.Now().After(deadline):
			return fmt.Errorf("%s; the mount keeps trying, and `tierfs status` shows the result", cmp.Or(s.Store.Error, s.OwnerWhy))
		}
	}
}
