package attachplan

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket/codec"
)

// Anyone can encrypt to a store key, whose name is its public half. A request therefore shows with a
// MAC that its writer has the secret half. It has one MAC for each of the writer's keys, because a
// mount notices a rotation only after some minutes.

// ErrUnauthenticated reports a request that a mount which encrypts must not serve.
var ErrUnauthenticated = errors.New("this mount encrypts, and the request does not show that its writer has the store key; " +
	"run `tierfs attach` in the mount's version, and with the brokers' identity (--encryption-identity-file)")

const macsField = "macs"

// fields are those of a request's JSON object, including any that this version does not know.
type fields map[string]json.RawMessage

// convert copies a value into one of another type that has the same JSON encoding.
func convert(from, to any) error {
	b, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return json.Unmarshal(b, to)
}

// mac authenticates the cluster id, and all fields other than the MACs.
func (f fields) mac(key *codec.Key, cluster string) []byte {
	h := hmac.New(sha256.New, []byte(key.Identity.String()))
	fmt.Fprintf(h, "tierfs attach request\n%q\n", cluster)
	for _, name := range slices.Sorted(maps.Keys(f)) {
		if name != macsField {
			fmt.Fprintf(h, "%q %d %s\n", name, len(f[name]), f[name])
		}
	}
	return h.Sum(nil)
}

// sign returns the fields of a request with their MACs.
func (m Mailbox) sign(ctx context.Context, r *Request) (f fields, err error) {
	keys := m.Store.Keys()
	if _, err := keys.Active(ctx); err != nil { // loads the keys
		return nil, err
	}
	if err := convert(r, &f); err != nil {
		return nil, err
	}
	var macs [][]byte
	for _, key := range keys.Loaded() {
		macs = append(macs, f.mac(key, m.Cluster))
	}
	f[macsField], err = json.Marshal(macs)
	return f, err
}

// authenticate fails if the store encrypts, and the request lacks the MAC of the active key. No other
// key counts, because anyone who can write to the store can add a key that decrypts.
func (m Mailbox) authenticate(ctx context.Context, f fields) error {
	key, err := m.Store.Keys().Active(ctx)
	if err != nil || key == nil {
		return err
	}
	var macs [][]byte
	_ = json.Unmarshal(f[macsField], &macs) // a missing or invalid field has no valid MAC
	want := f.mac(key, m.Cluster)
	if !slices.ContainsFunc(macs, func(mac []byte) bool { return hmac.Equal(mac, want) }) {
		return ErrUnauthenticated
	}
	return nil
}
