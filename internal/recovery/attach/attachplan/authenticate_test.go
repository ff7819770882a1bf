package attachplan

import (
	"errors"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

func TestRequestsNeedTheKey(t *testing.T) {
	ctx := t.Context()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	active, err := codec.NewKey()
	check(err)
	other, err := codec.NewKey()
	check(err)
	store := sim.New(sim.Options{})
	box := func(keys ...*codec.Key) Mailbox {
		return Mailbox{bucket.New(store, codec.StaticKeys(keys)), "p", "c"}
	}
	mount := box(active, other)
	request := &Request{ID: NewID(), Written: time.Now(), Discard: "<é>"}
	signed, err := mount.sign(ctx, request)
	check(err)
	signed["discard"] = []byte(`"changed"`)
	foreign, err := Mailbox{mount.Store, "p", "d"}.sign(ctx, request)
	check(err)
	post := func(m Mailbox) func() error { return func() error { return m.Post(ctx, request) } }
	encrypt := func(content any) func() error {
		return func() error { return requestFormat.Put(ctx, mount.Store, mount.requestKey(), content) }
	}
	for name, tc := range map[string]struct {
		write func() error
		want  error
	}{
		"the active key":           {post(box(active)), nil},
		"just after a rotation":    {post(box(other, active)), nil},
		"plain":                    {post(box()), ErrUnauthenticated},
		"a key that only decrypts": {post(box(other)), ErrUnauthenticated},
		"only the public key":      {encrypt(request), ErrUnauthenticated},
		"changed":                  {encrypt(signed), ErrUnauthenticated},
		"for another cluster":      {encrypt(foreign), ErrUnauthenticated},
	} {
		check(tc.write())
		if got, err := mount.Request(ctx, request.ID); !errors.Is(err, tc.want) || (got == nil) == (err == nil) {
			t.Errorf("%s: got %+v, %v", name, got, err)
		}
	}
}
