package storeconn

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// allow returns a hook that denies all other operations.
func allow(ops ...string) sim.Hook {
	return func(_ context.Context, op, _ string) error {
		if slices.Contains(ops, op) {
			return nil
		}
		return objstore.ErrAuth
	}
}

func TestVerifyCredentials(t *testing.T) {
	var full sim.Hook
	wrong, readOnly, listOnly := allow(), allow("list", "head", "get"), allow("list")
	unreachable := func(context.Context, string, string) error { return objstore.ErrTransient }
	hangs := func(ctx context.Context, _, _ string) error {
		<-ctx.Done()
		return ctx.Err()
	}
	for name, c := range map[string]struct {
		current, next sim.Hook
		want          error
	}{
		"a valid key":                           {full, full, nil},
		"a valid key replaces a revoked one":    {wrong, full, nil},
		"a wrong key":                           {full, wrong, ErrCredentialsRejected},
		"a wrong key replaces a revoked one":    {wrong, wrong, ErrCredentialsRejected},
		"a key with fewer permissions":          {full, readOnly, ErrCredentialsRejected},
		"a read-only key replaces another":      {readOnly, readOnly, nil},
		"a key that cannot read":                {readOnly, listOnly, ErrCredentialsRejected},
		"a wrong proxy":                         {full, unreachable, ErrCredentialsRejected},
		"a working proxy replaces a broken one": {unreachable, full, nil},
		"an outage":                             {unreachable, unreachable, ErrCredentialsUnverified},
		"a store that hangs":                    {hangs, hangs, ErrCredentialsUnverified},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				current := sim.New(sim.Options{})
				if _, err := current.Put(t.Context(), "p/v/owner", objstore.BytesBody([]byte("x")), objstore.PutOptions{}); err != nil {
					t.Fatal(err)
				}
				next := current.Clone()
				current.SetHook(c.current)
				next.SetHook(c.next)
				if err := VerifyCredentials(t.Context(), next, current, "p"); !errors.Is(err, c.want) {
					t.Errorf("got %v, want %v", err, c.want)
				}
			})
		})
	}
}
