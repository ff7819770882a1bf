package objstore_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// truncatingStore is a store whose bodies end after one byte without an error.
type truncatingStore struct{ objstore.Store }

func (c truncatingStore) GetRange(ctx context.Context, key string, off, _ int64) (io.ReadCloser, error) {
	return c.Store.GetRange(ctx, key, off, 1)
}

// A read gives all bytes that were asked for, or none and an error that names the key.
func TestRange(t *testing.T) {
	store := sim.New(sim.Options{})
	if _, err := store.Put(t.Context(), "there", objstore.BytesBody([]byte("0123456789")), objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name  string
		store objstore.Store
		key   string
		off   int64
		want  string
		err   error
	}{
		{"inside", store, "there", 2, "2345", nil},
		{"beyond the end", store, "there", 8, "", objstore.ErrRange},
		{"no object", store, "missing", 0, "", objstore.ErrNotFound},
		{"short body", truncatingStore{store}, "there", 0, "", io.ErrUnexpectedEOF},
	} {
		got, err := objstore.ReadRange(t.Context(), c.store, c.key, c.off, 4)
		if string(got) != c.want || !errors.Is(err, c.err) || (err != nil && !strings.Contains(err.Error(), c.key)) {
			t.Errorf("%s: %q, %v; want %q, %v", c.name, got, err, c.want, c.err)
		}
	}
}

// An object that is empty or beyond the limit is not fetched.
func TestSmall(t *testing.T) {
	for content, want := range map[string]string{"": "", "1234": "1234", "12345": ""} {
		store := sim.New(sim.Options{})
		if _, err := store.Put(t.Context(), "key", objstore.BytesBody([]byte(content)), objstore.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		info, got, err := objstore.ReadSmall(t.Context(), store, "key", 4)
		if gets := store.Count("get"); err != nil || info.Size != int64(len(content)) || string(got) != want || gets != min(len(want), 1) {
			t.Errorf("%q: size %d, %q with %d GETs, %v", content, info.Size, got, gets, err)
		}
		if _, _, err := objstore.ReadSmall(t.Context(), store, "missing", 4); !errors.Is(err, objstore.ErrNotFound) {
			t.Errorf("no object: %v", err)
		}
	}
}
