package bucket

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/objstore"
)

// A [Pager] reads the listing of a store, as objects or as uploads with their references and
// marks. It keeps one page in memory, and fails with [objstore.ErrListing] if the store returns a
// page that is out of order or makes no progress.

// Pager reads the objects under a prefix once, in ascending order of their keys. It requests a page
// only when it needs one. It is not safe for concurrent use.
type Pager struct {
	Store  objstore.Store
	Prefix string
	// After is the key up to which objects are left out. It advances as objects are read, and the
	// caller may raise it at any time.
	After string
	// Before, if set, is the key at which the listing ends.
	Before string
	// Skip, if set, is called for each key. It returns a key up to which objects are left out, or "".
	Skip func(key string) string
	// Options are those of each request.
	Options objstore.ListOptions
	// BeforeRequest, if set, can end the listing with an error.
	BeforeRequest func() error

	page  []objstore.Info
	ended bool // there are no more pages
}

// PagerOf returns a Pager for the keys that begin with prefix.
func PagerOf(s objstore.Store, prefix string) *Pager { return &Pager{Store: s, Prefix: prefix} }

// PagerBelow returns a Pager for the keys in a key directory, which is "" for the whole store.
func PagerBelow(s objstore.Store, dir string) *Pager {
	if dir != "" {
		dir += "/"
	}
	return PagerOf(s, dir)
}

// Peek returns the next object without consuming it. ok is false at the end, and after an error.
func (p *Pager) Peek(ctx context.Context) (o objstore.Info, ok bool, err error) {
	for {
		for ; len(p.page) > 0; p.page = p.page[1:] {
			key := p.page[0].Key
			if p.Skip != nil {
				p.After = max(p.After, p.Skip(key))
			}
			if key > p.After {
				return p.page[0], p.Before == "" || key < p.Before, nil
			}
		}
		if p.ended {
			return o, false, nil
		}
		if err := p.request(ctx); err != nil {
			return o, false, err
		}
	}
}

func (p *Pager) request(ctx context.Context) error {
	if p.BeforeRequest != nil {
		if err := p.BeforeRequest(); err != nil {
			return err
		}
	}
	page, err := objstore.NextPage(ctx, p.Store, p.Prefix, p.After, p.Options)
	p.page = page.Objects
	p.ended = err == nil && !page.More
	return err
}

// Objects returns the remaining objects. An error is the last element.
func (p *Pager) Objects(ctx context.Context) iter.Seq2[objstore.Info, error] {
	return func(yield func(objstore.Info, error) bool) {
		for {
			o, ok, err := p.Peek(ctx)
			if err != nil {
				yield(o, err)
			}
			if !ok {
				return
			}
			p.After = o.Key
			if !yield(o, nil) {
				return
			}
		}
	}
}

// Each calls visit for each of the remaining objects.
func (p *Pager) Each(ctx context.Context, visit func(objstore.Info)) error {
	for o, err := range p.Objects(ctx) {
		if err != nil {
			return err
		}
		visit(o)
	}
	return nil
}

// Find looks up a key, without paging through the keys before it. Keys must be requested in
// ascending order.
func (p *Pager) Find(ctx context.Context, key string) (o objstore.Info, ok bool, err error) {
	p.After = max(p.After, key[:len(key)-1])
	for {
		o, ok, err = p.Peek(ctx)
		if !ok || o.Key >= key {
			return o, ok && o.Key == key, err
		}
		p.After = o.Key
	}
}

// SkipDirectory leaves out the remaining keys in a key directory.
func (p *Pager) SkipDirectory(dir string) { p.After = max(p.After, dir+"0") } // '0' follows '/'

// Directories returns the sorted names that keys have between the prefix and the next slash. It
// does not page through the keys below a name. With an error, it returns the names found so far.
// Some stores also report a directory whose keys are all deleted.
func (p *Pager) Directories(ctx context.Context) (names []string, err error) {
	p.Options.Delimited = true
	err = p.Each(ctx, func(o objstore.Info) {
		if name, _, nested := strings.Cut(o.Key[len(p.Prefix):], "/"); nested {
			names = append(names, name)
			p.SkipDirectory(p.Prefix + name)
		}
	})
	slices.Sort(names)
	return names, err
}
