package keystore

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/format/keyring"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/objstore"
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

	// semaphore is a semaphore that serializes refreshes and edits. It guards the fields below it.
	semaphore chan struct{}
	bucket    bucket
	loader

	mu       sync.Mutex // guards the fields below; never held during I/O
	settings Settings
	epoch    int           // counts the calls of Configure
	volume   *Volume       // nil for a ring that only reads
	next     *refresh      // the refresh that has not begun yet, or nil
	changed  chan struct{} // closed and replaced when keys or state change
	used     bool          // the volume has used a key
	keys     map[string]*keyring.Key
	loaded   []*keyring.Key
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
	active     *keyring.Key
	recipients int   // of the active key
	problem    error // wraps keyring.ErrKey
	since      time.Time
	warning    string
	unreadable map[string]error // by key name
}

// miss is a key that a refresh has not found.
type miss struct {
	at  time.Time
	err error
}

// New returns a ring without sending a request. The caller must close it.
func New(o Options) *Ring {
	r := &Ring{
		log: cmp.Or(o.Log, slog.New(slog.DiscardHandler)), semaphore: make(chan struct{}, 1), changed: make(chan struct{}),
		settings: o.Settings, epoch: 1, keys: map[string]*keyring.Key{}, missed: map[string]miss{},
		verifying: make(chan struct{}, 1), opened: map[string][]byte{}, openers: identities{},
		bucket: bucket{store: o.Store, cache: map[string]cachedObject{}},
		loader: loader{known: map[string][]byte{}, saved: map[string][]byte{}},
	}
	for _, prefix := range slices.Compact([]string{o.SharePrefix, o.Prefix}) {
		r.bucket.dirs = append(r.bucket.dirs, storefmt.JoinKey(prefix, Dir)+"/")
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
	return !r.settings.DecryptOnly && (r.used || r.settings.HasIdentity())
}

var (
	errNoIdentity = fmt.Errorf("%w: this volume has used encryption, but the settings name no identity; "+
		"set encryption.identity_file or encryption.identity_command", keyring.ErrKey)
	errNoKey = fmt.Errorf("%w: the store has no key yet; the first mount with an identity creates it", keyring.ErrKey)
)

// problem returns what the operator has to fix, or nil.
func (r *Ring) problem() error {
	if r.mustEncrypt() && !r.settings.HasIdentity() {
		return errNoIdentity
	}
	return r.state.problem
}

// Active implements [keyring.Keys]. It sends requests only until the key or a problem is known.
func (r *Ring) Active(ctx context.Context) (key *keyring.Key, err error) {
	decided := func() bool {
		key = nil
		err = nil
		if !r.mustEncrypt() {
			return true
		}
		if err = r.problem(); err == nil {
			key = r.state.active
		}
		return key != nil || err != nil
	}
	if ok, failed := r.await(ctx, decided); !ok {
		return nil, cmp.Or(failed, errNoKey)
	}
	return key, err
}

const (
	// missLifetime is how long Lookup fails without a request for a key that it has not found.
	missLifetime = 10 * time.Second
	maxMisses    = 1000
)

// Lookup implements [keyring.Keys].
func (r *Ring) Lookup(ctx context.Context, name string) (key *keyring.Key, err error) {
	decided := func() bool {
		key = r.keys[name]
		switch {
		case key != nil:
		case !r.settings.HasIdentity():
			err = fmt.Errorf("%w: the data is encrypted, but the settings name no identity; "+
				"set encryption.identity_file (--encryption-identity-file) or encryption.identity_command", keyring.ErrKey)
		case time.Since(r.missed[name].at) < missLifetime:
			err = r.missed[name].err
		}
		return key != nil || err != nil
	}
	if ok, failed := r.await(ctx, decided); ok {
		return key, err
	} else if failed != nil {
		return nil, failed
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch reason := r.state.unreadable[name]; {
	case r.state.ids == nil && r.state.problem != nil:
		err = r.state.problem
	case reason != nil:
		err = cannotOpen(name, reason, r.state.ids)
	default:
		err = fmt.Errorf("%w: the data is encrypted with the store key %s, which is missing from %s; restore that object, "+
			"or mount a volume that has a copy of it", keyring.ErrKey, name, r.bucket.dirs[len(r.bucket.dirs)-1])
	}
	if len(r.missed) >= maxMisses {
		clear(r.missed)
	}
	r.missed[name] = miss{time.Now(), err}
	return nil, err
}

// Loaded implements [keyring.Keys].
func (r *Ring) Loaded() []*keyring.Key {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clip(r.loaded)
}

// Keyless returns why the ring can decrypt nothing, or nil if it has a key.
func (r *Ring) Keyless(ctx context.Context) error {
	if len(r.Loaded()) > 0 {
		return nil
	}
	r.mu.Lock()
	hasIdentity := r.settings.HasIdentity()
	r.mu.Unlock()
	if !hasIdentity {
		return ErrNeedsIdentity
	}
	err := r.Refresh(ctx)
	if len(r.Loaded()) > 0 {
		return nil
	}
	return cmp.Or(r.Status().Problem, err, errNoKey)
}

// Names returns the sorted names of the keys that are loaded or in the volume's local copy.
func (r *Ring) Names() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return union(r.copied, slices.Collect(maps.Keys(r.keys))...)
}

// Status describes the encryption of a volume.
type Status struct {
	Encrypts      bool   // see [Ring.MustEncrypt]
	DecryptOnly   bool   // as in the settings
	Key           string // the name of the active key, or ""
	NoRecoveryKey bool   // only one identity opens the active key
	Identities    string // the recipients of the identities in use, separated by commas
	Problem       error  // a missing or wrong key
	Since         time.Time
	Warning       string // one line, with the fix
}

// Status returns the result of the last refresh.
func (r *Ring) Status() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := Status{Encrypts: r.mustEncrypt(), DecryptOnly: r.settings.DecryptOnly, Problem: r.problem(), Since: r.state.since, Warning: r.state.warning}
	s.Identities = strings.Join(r.state.ids.recipients(), ", ")
	if s.Encrypts && s.Problem == nil && r.state.active != nil {
		s.Key = r.state.active.Name()
		s.NoRecoveryKey = r.state.recipients == 1
	}
	return s
}

// AwaitIdentity returns when the identity has been read and applied to the local copy of the keys,
// or when ctx ends. The result is the error in reading the identity.
func (r *Ring) AwaitIdentity(ctx context.Context) (err error) {
	ok, failed := r.await(ctx, func() bool {
		if r.state.identified && r.state.ids == nil {
			err = r.state.problem
		}
		return r.state.identified || !r.settings.HasIdentity()
	})
	if !ok {
		return failed
	}
	return err
}

// Refresh reads the keys from the store. It fails only if a request fails; see [Ring.Status].
func (r *Ring) Refresh(ctx context.Context) error {
	_, err := r.await(ctx, func() bool { return false })
	return err
}

// refresh is one reading of the store. Concurrent callers share it.
type refresh struct {
	done chan struct{}
	err  error // set before done is closed
}

// await waits until decided, which is called with the lock, returns true. It gives up after a
// refresh that began after the call, and then returns that refresh's error.
func (r *Ring) await(ctx context.Context, decided func() bool) (bool, error) {
	var f *refresh
	for finished, epoch := false, 0; ; {
		r.mu.Lock()
		ok := decided()
		changed := r.changed
		if !ok && (f == nil || finished && epoch != r.epoch) { // a reload discards a refresh's result
			f = r.schedule()
			finished = false
			epoch = r.epoch
		}
		r.mu.Unlock()
		if ok {
			return true, nil
		} else if finished {
			return false, f.err
		}
		select {
		case <-ctx.Done():
			return false, fmt.Errorf("read the encryption keys: %w", context.Cause(ctx))
		case <-changed:
		case <-f.done:
			finished = true
		}
	}
}

const (
	// refreshSpacing is the minimum time between the beginnings of two refreshes.
	refreshSpacing = 250 * time.Millisecond
	refreshTimeout = identityTimeout + 30*time.Second
)

// schedule returns a refresh that has not begun yet. The caller has the lock.
func (r *Ring) schedule() *refresh {
	if r.next != nil {
		return r.next
	}
	f := &refresh{done: make(chan struct{})}
	f.err = r.life.Err()
	if f.err != nil {
		close(f.done)
		return f
	}
	r.next = f
	r.runs.Go(func() {
		defer close(f.done)
		f.err = r.exclusively(r.life, func() error {
			sleep(r.life, time.Until(r.began.Add(refreshSpacing)))
			r.began = time.Now()
			r.mu.Lock()
			r.next = nil
			r.mu.Unlock()
			timeout := fmt.Errorf("%w: reading the encryption keys timed out", objstore.ErrTransient)
			ctx, cancel := context.WithTimeoutCause(objstore.WithPriority(r.life, objstore.DiskPressure), refreshTimeout, timeout)
			defer cancel()
			_, err := r.load(ctx)
			return err
		})
	})
	return f
}

// exclusively runs do while no other refresh or edit runs.
func (r *Ring) exclusively(ctx context.Context, do func() error) error {
	select {
	case r.semaphore <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-r.semaphore }()
	return do()
}

func sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
}
