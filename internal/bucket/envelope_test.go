package bucket

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

var format = EnvelopeFormat{Version: 2, MaxStored: 100, MaxPlain: 200, Corrupt: errors.New("corrupt"), Newer: errors.New("newer")}

func compressed(text string) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write([]byte(text))
	_ = w.Close()
	return b.Bytes()
}

func decode(b []byte) (s string, err error) {
	err = format.Decode(b, &s)
	return s, err
}

// Manifests are released in exactly this encoding.
func TestEncode(t *testing.T) {
	if b, err := format.Encode(1, "<"); err != nil || !bytes.Equal(b, compressed(`{"version":1,"content":"\u003c"}`+"\n")) {
		t.Errorf("got %x, %v", b, err)
	}
	if _, err := format.Encode(1, strings.Repeat("a", 200)); err == nil {
		t.Error("an object that Decode refuses was encoded")
	}
}

func TestGet(t *testing.T) {
	good := compressed(`{"version":1,"content":"a"}`)
	for name, c := range map[string]struct {
		object  []byte
		size    int64
		damaged int // responses
		gets    int
		want    error
	}{
		"size unknown":       {object: good, gets: 1},
		"grown":              {object: good, size: 10, gets: 2},
		"shrunk":             {object: good, size: 90, gets: 2},
		"damaged in transit": {object: good, damaged: 1, gets: 2},
		"always damaged":     {object: good, damaged: maxReads, gets: 2, want: format.Corrupt},
		"truncated":          {object: good[:len(good)-1], gets: 2, want: format.Corrupt},
		"no version":         {object: compressed(`{"content":"a"}`), gets: 2, want: format.Corrupt},
		"expands too much":   {object: compressed(`{"version":1,"content":"a"}` + strings.Repeat(" ", 200)), gets: 2, want: format.Corrupt},
		"empty":              {want: format.Corrupt},
		"too large":          {object: make([]byte, codec.EncryptedSize(format.MaxStored)+1), want: format.Corrupt},
		"newer":              {object: compressed(`{"version":3,"content":7}`), gets: 1, want: format.Newer},
	} {
		store, gets := sim.New(sim.Options{}), 0
		if _, err := store.Put(t.Context(), "key", objstore.BytesBody(c.object), objstore.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		store.SetHook(func(_ context.Context, op, _ string) error {
			if op == "get" {
				gets++
				if gets <= c.damaged {
					return objstore.ErrChecksum
				}
			}
			return nil
		})
		got, err := GetEnvelope(t.Context(), format, Plain(store), "key", c.size, decode)
		if !errors.Is(err, c.want) || (err == nil && got != "a") || gets != c.gets {
			t.Errorf("%s: got %q and %v with %d GETs", name, got, err, gets)
		}
	}
}

type failingKeys struct{ codec.StaticKeys }

func (failingKeys) Active(context.Context) (*codec.Key, error) { return nil, codec.ErrKey }

func TestEncrypted(t *testing.T) {
	key, err := codec.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	raw := sim.New(sim.Options{})
	if err := format.Put(t.Context(), New(raw, failingKeys{}), "key", "a"); !errors.Is(err, codec.ErrKey) || raw.Count("put") > 0 {
		t.Fatalf("without the active key: %v", err)
	}
	store := New(raw, codec.StaticKeys{key})
	if err := format.Put(t.Context(), store, "key", "a"); err != nil {
		t.Fatal(err)
	}
	if got, err := GetEnvelope(t.Context(), format, store, "key", 0, decode); got != "a" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := GetEnvelope(t.Context(), format, Plain(raw), "key", 0, decode); !errors.Is(err, codec.ErrKey) || errors.Is(err, format.Corrupt) {
		t.Errorf("without a key: %v", err)
	}
	raw.Corrupt("key", func(b []byte) []byte { return b[:len(b)-1] })
	if _, err := GetEnvelope(t.Context(), format, store, "key", 0, decode); !errors.Is(err, format.Corrupt) {
		t.Errorf("truncated: %v", err)
	}
}

// An inflated object is refused without its expansion, also if its trailer hides the size.
func TestInflatedObject(t *testing.T) {
	large := format
	large.MaxStored, large.MaxPlain = 256<<20, 1<<30
	honest := compressed(`{"version":1,"content":"` + strings.Repeat("a", anyRatioBelow) + `"}`)
	hidden := append(bytes.Clone(honest[:len(honest)-4]), 0, 1, 0, 0)

	for name, b := range map[string][]byte{"honest": honest, "hidden": hidden} {
		if plain, err := large.decompress(b); err == nil || len(plain) > 1<<10 {
			t.Errorf("%s: %d bytes were expanded: %v", name, len(plain), err)
		}
		if err := large.Scan(b, func([]byte) bool { return true }); !errors.Is(err, large.Corrupt) {
			t.Errorf("%s: the scan returns %v", name, err)
		}
	}
}
