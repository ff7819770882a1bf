package keystore

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Options configures a [Ring].
type Options struct {
	Store       objstore.Store
	Prefix      string
	SharePrefix string // equal to Prefix if the volume shares no objects under another prefix
	Settings    Settings
	Log         *slog.Logger // may be nil
}

// Ring provides the keys of a store. It only reads until [Ring.Maintain] is called. Its methods may
// be called in parallel.
type Ring struct {
	log  *slog.Logger
	life context.Context // canceled by Close
	end  context.CancelFunc
	runs sync.WaitGroup

	verifying chan struct{} // has an element while Verify reads the identity

	// semaphore serializes refreshes and edits. It guards the fields below it.
	semaphore chan struct{}
	bucket    keyObjects
	prefix    string // of the volumes
	loader

	mu       sync.Mutex // guards the fields below; never held during I/O
	settings Settings
	epoch    int           // counts the calls of Configure
	volume   *Volume       // nil for a ring that only reads
	next     *refresh      // the refresh that has not begun yet, or nil
	changed  chan struct{} // closed and replaced when keys or state change
	used     bool          // the volume has used a key
	keys     map[string]*codec.Key
	loaded   []*codec.Key
	opened   map[string][]byte // the last object of each loaded key, by name
	openers  identities        // all identities that have opened a key; see [Ring.Rescue]
	copied   []string          // the names of the keys in the volume's local copy at startup
	missed   map[string]miss   // by key name
	state    state
}

// state is the result of the refreshes under the current settings.
type state struct {
	identified bool // the identity has been read, or has failed
	ids        identities
	active     *codec.Key
	recipients int   // of the active key
	problem    error // wraps codec.ErrKey
	since      time.Time
	warning    string
	unreadable map[string]error // by key name
	plain      plainVerdict
}

// New returns a ring without sending a request. The caller must close it.
func New(o Options) *Ring {
	r := &Ring{
		log:       cmp.Or(o.Log, slog.New(slog.DiscardHandler)),
		semaphore: make(chan struct{}, 1), changed: make(chan struct{}),
		settings: o.Settings, epoch: 1, keys: map[string]*codec.Key{}, missed: map[string]miss{},
		verifying: make(chan struct{}, 1), opened: map[string][]byte{}, openers: identities{},
		prefix: o.Prefix,
		bucket: keyObjects{store: o.Store, cache: map[string]cachedObject{}},
		loader: loader{known: map[string][]byte{}, saved: map[string][]byte{}},
	}
	for _, prefix := range slices.Compact([]string{o.SharePrefix, o.Prefix}) {
		r.bucket.dirs = append(r.bucket.dirs, bucket.JoinKey(prefix, Dir)+"/")
	}
	r.life, r.end = context.WithCancel(context.Background())
	return r
}

// Other returns a ring for the keys of another store or prefix, with the same identity.
func (r *Ring) Other(store objstore.Store, prefix string) *Ring {
	r.mu.Lock()
	defer r.mu.Unlock()
	other := New(Options{Store: store, Prefix: prefix, SharePrefix: prefix, Settings: r.settings})
	if r.state.ids != nil {
		other.ids = r.state.ids
		other.idsEpoch = other.epoch
		other.idsRead = time.Now()
	}
	return other
}

// withIdentities returns a ring for the same keys that uses ids instead of reading the identity.
func (r *Ring) withIdentities(ids identities) *Ring {
	r.mu.Lock()
	defer r.mu.Unlock()
	other := New(Options{Store: r.bucket.store, Settings: r.settings})
	other.bucket.dirs = r.bucket.dirs
	other.known = maps.Clone(r.opened)
	other.ids = ids
	other.idsEpoch = other.epoch
	other.idsRead = time.Now()
	return other
}

// closeTimeout is how long Close waits for a refresh. A read of the identity file that hangs in the
// kernel cannot be canceled, and must not block an unmount.
const closeTimeout = 2 * time.Second

// Close ends all requests. The keys that are loaded remain usable.
func (r *Ring) Close() error {
	r.mu.Lock()
	r.end()
	r.mu.Unlock()
	done := make(chan struct{})
	go func() {
		r.runs.Wait()
		close(done)
	}()
	timeout := time.NewTimer(closeTimeout)
	defer timeout.Stop()
	select {
	case <-done:
	case <-timeout.C:
	}
	return nil
}

// Configure replaces the settings. The next refresh reads the identity and all key objects again.
func (r *Ring) Configure(s Settings) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !reflect.DeepEqual(s, r.settings) {
		r.state = state{}
	}
	r.settings = s
	r.epoch++
	clear(r.missed)
	r.notify()
}

func (r *Ring) notify() {
	close(r.changed)
	r.changed = make(chan struct{})
}

// MustEncrypt reports whether plain uploads are forbidden.
func (r *Ring) MustEncrypt() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mustEncrypt()
}

func (r *Ring) mustEncrypt() bool {
	return !r.settings.DecryptOnly && (r.used || r.settings.HasIdentity() || r.state.plain.encryptedBy != "")
}

var (
	errNoIdentity = fmt.Errorf("%w: this volume has used encryption, but the settings name no identity; "+
		"set encryption.identity_file or encryption.identity_command", codec.ErrKey)
	errNoKey = fmt.Errorf("%w: the store has no key yet; the first mount with an identity creates it", codec.ErrKey)
)

// problem returns what the operator has to fix, or nil.
func (r *Ring) problem() error {
	switch {
	case !r.mustEncrypt() || r.settings.HasIdentity():
		return r.state.problem
	case r.used:
		return errNoIdentity
	}
	return r.state.plain.refusal()
}
