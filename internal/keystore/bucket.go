package keystore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Dir is the directory of the key objects below a prefix. It is not a valid volume name.
const Dir = "_keys"

// keyObjects reads and writes the key objects of a store. It is not safe for concurrent use.
type keyObjects struct {
	store objstore.Store
	// dirs are the key prefixes that each have all keys. A shared one comes first.
	dirs  []string
	cache map[string]cachedObject // by object key
}

type cachedObject struct {
	info  objstore.Info
	bytes []byte
}

func sameVersion(a, b objstore.Info) bool { return a.Size == b.Size && a.Modified.Equal(b.Modified) }

// version is one revision of a key.
type version struct {
	*keyFile
	object  []byte
	trusted bool // it has the MAC of one of our identities
}

func openVersion(name string, object []byte, ids identities) (*version, error) {
	f, err := openKeyFile(name, object, ids)
	if err != nil {
		return nil, err
	}
	return &version{f, object, f.authentic(ids)}, nil
}

// supersedes reports whether v is to be used instead of other, which may be nil.
func (v *version) supersedes(other *version) bool {
	if other == nil || v.trusted != other.trusted {
		return other == nil || v.trusted
	}
	return v.revision > other.revision
}

// entry is what is known about one key.
type entry struct {
	name string
	best *version // nil if no copy opens
	// stored has the copies in the store, by directory. A copy that does not open is nil.
	stored map[string]*version
	err    error // why a copy in the store does not open
}

func (e *entry) offer(v *version) {
	if v.supersedes(e.best) {
		e.best = v
	}
}

// entries is sorted by name.
type entries []*entry

// newest returns the trusted key of the highest generation, or nil. The name breaks a tie.
func (list entries) newest() (newest *entry) {
	for _, e := range list {
		if e.best != nil && e.best.trusted && (newest == nil || e.best.generation >= newest.best.generation) {
			newest = e
		}
	}
	return newest
}

// lacksOwnKey reports whether the store has no key, or only imported ones.
func (list entries) lacksOwnKey() bool {
	return !slices.ContainsFunc(list, func(e *entry) bool { return e.best == nil || e.best.generation > 0 })
}

// list returns the key objects in the store, by object key, and the names of their keys.
func (b *keyObjects) list(ctx context.Context) (objects map[string]objstore.Info, names []string, err error) {
	objects = map[string]objstore.Info{}
	for _, dir := range b.dirs {
		err := bucket.PagerOf(b.store, dir).Each(ctx, func(o objstore.Info) {
			if name := strings.TrimPrefix(o.Key, dir); codec.IsRecipient(name) {
				objects[o.Key] = o
				names = append(names, name)
			}
		})
		if err != nil {
			return nil, nil, fmt.Errorf("list %s: %w", dir, err)
		}
	}
	return objects, names, nil
}

// scan returns the keys in the store, merged with the key objects in known, which are by name. It
// does not trust the listing to show a known key.
func (b *keyObjects) scan(ctx context.Context, ids identities, known map[string][]byte) (list entries, err error) {
	listed, names, err := b.list(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range union(names, slices.Collect(maps.Keys(known))...) {
		e := &entry{name: name, stored: map[string]*version{}}
		for _, dir := range b.dirs {
			object, err := b.read(ctx, dir+name, listed[dir+name])
			if errors.Is(err, objstore.ErrNotFound) {
				continue
			} else if err != nil {
				return nil, err
			}
			e.stored[dir], err = openVersion(name, object, ids)
			if err != nil {
				e.err = cmp.Or(e.err, err)
			} else {
				e.offer(e.stored[dir])
			}
		}
		v, err := openVersion(name, known[name], ids)
		if err == nil {
			e.offer(v)
		} else if len(e.stored) == 0 {
			e.err = fmt.Errorf("its object is missing from the store, and for the local copy: %w", err)
		}
		list = append(list, e)
	}
	return list, nil
}

// read returns a key object. It sends no request if the listing shows the cached version.
func (b *keyObjects) read(ctx context.Context, key string, listed objstore.Info) ([]byte, error) {
	if c, ok := b.cache[key]; ok && listed.Key != "" && sameVersion(c.info, listed) {
		return c.bytes, nil
	}
	for range 3 { // a rewrite between the HEAD and the GET must not look like damage
		before, object, err := objstore.ReadSmall(ctx, b.store, key, maxObjectSize)
		if errors.Is(err, objstore.ErrRange) {
			continue
		} else if err != nil {
			return nil, err
		}
		after, err := b.store.Head(ctx, key)
		if err != nil {
			return nil, err
		}
		if sameVersion(before, after) {
			b.cache[key] = cachedObject{listed, object} // a HEAD may have a coarser time than a listing
			return object, nil
		}
	}
	return nil, fmt.Errorf("%w: %s keeps changing", objstore.ErrTransient, key)
}

// put writes the object of a key into a directory, and reads it back. Unless replace is set, it
// keeps an object that another mount has just written.
func (b *keyObjects) put(ctx context.Context, dir, name string, object []byte, replace bool) ([]byte, error) {
	key := dir + name
	body := objstore.BytesBody(object)
	delete(b.cache, key)
	_, err := b.store.Put(ctx, key, body, objstore.PutOptions{IfAbsent: !replace})
	if errors.Is(err, objstore.ErrUnsupported) {
		_, err = b.store.Put(ctx, key, body, objstore.PutOptions{})
	}
	if err != nil && !errors.Is(err, objstore.ErrExists) {
		return nil, fmt.Errorf("write %s: %w", key, err)
	}
	return b.read(ctx, key, objstore.Info{})
}

// write stores a new key, or a new revision of a key, in all directories.
func (b *keyObjects) write(ctx context.Context, f *keyFile) (object []byte, err error) {
	if object, err = f.seal(); err != nil {
		return nil, err
	}
	for _, dir := range b.dirs {
		stored, err := b.put(ctx, dir, f.key.Name(), object, true) // no other volume can have chosen the name
		if err != nil {
			return nil, err
		}
		if !slices.Equal(stored, object) {
			return nil, fmt.Errorf("%w: %s%s does not have the bytes that were just written", objstore.ErrTransient, dir, f.key.Name())
		}
	}
	return object, nil
}

// repair writes the best version of a key into each directory that lacks the key or has an earlier
// revision, and returns those object keys. It never replaces an object that it cannot open, nor a
// later revision without a MAC, which `tierfs keys remove` writes with a recovery key.
func (b *keyObjects) repair(ctx context.Context, e *entry) (written []string, err error) {
	if e.best == nil || e.err != nil {
		return nil, nil
	}
	for _, dir := range b.dirs {
		have, exists := e.stored[dir]
		if exists && (have.revision > e.best.revision || !e.best.supersedes(have)) {
			continue
		}
		if _, err := b.put(ctx, dir, e.name, e.best.object, exists); err != nil {
			return written, err
		}
		e.stored[dir] = e.best
		written = append(written, dir+e.name)
	}
	return written, nil
}
