package objstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// A Permission is a permission that the credentials need for the objects below a volume's prefix.
type Permission string

// The permissions that tierfs needs.
const (
	PermissionPut    Permission = "put"
	PermissionGet    Permission = "get"
	PermissionList   Permission = "list"
	PermissionDelete Permission = "delete"
)

// denials collects the permissions that a probe found to be missing.
type denials struct {
	first       error // the error of the first denial
	permissions []Permission
}

func (d *denials) add(r Permission, err error) {
	if d.first == nil {
		d.first = err
	}
	if !slices.Contains(d.permissions, r) {
		d.permissions = append(d.permissions, r)
	}
}

func (d *denials) has(r Permission) bool { return slices.Contains(d.permissions, r) }

// err returns the first denial with the names of all missing permissions, or nil. If every
// operation was denied, the credentials themselves are wrong, and the first denial is returned
// alone.
func (d *denials) err(s Store) error {
	first := d.first
	var guess string
	if denial, ok := errors.AsType[guessedDenial](first); ok {
		guess = denial.Guess()
	}
	if guess != "" && len(d.permissions) > 1 { // the guess explains only one denial
		first = reworded{first, strings.Replace(first.Error(), guess+": ", "", 1)}
	}
	if first == nil || (d.has(PermissionPut) && d.has(PermissionList) && d.has(PermissionDelete)) {
		return first
	}

	var names []string
	for _, r := range d.permissions {
		name := string(r)
		if service, ok := s.(Service); ok {
			name = service.PermissionName(r)
		}
		names = append(names, name)
	}
	what := "the credentials lack " + strings.Join(names, ", ")
	if d.has(PermissionPut) && !d.has(PermissionGet) && !d.has(PermissionList) {
		what = "the credentials may read but not write: they lack " + strings.Join(names, ", ")
	}
	if guess != "" && len(names) == 1 {
		what = "only " + names[0] + " is denied"
	}
	return fmt.Errorf("%w (%s)", first, what)
}

// guessedDenial is a denial whose message guesses at another cause than a missing permission, unless
// Guess returns "".
type guessedDenial interface {
	error
	Guess() string
}

// reworded is an error with another message.
type reworded struct {
	cause   error
	message string
}

func (e reworded) Error() string { return e.message }

func (e reworded) Unwrap() error { return e.cause }

// fixedScratch is the last component of the scratch key for credentials that may not delete. Every
// probe uses the same key, so only one object is left behind. The content is constant too, because
// Google Cloud Storage requires the delete permission to replace an object. A later probe that may
// delete removes the object.
var fixedScratch = "probe-" + strings.Repeat("a", 26)

// tryDelete tests the delete permission before any object is created, using a key that never
// exists. It returns an error only if the request got no verdict in time. The following requests
// will report any other error.
func (p *probe) tryDelete(ctx context.Context) error {
	err := p.s.Delete(ctx, p.key+"-none")
	if ctx.Err() != nil || errors.Is(err, errProbeTimeout) || errors.Is(err, ErrThrottled) {
		return err
	}
	if errors.Is(err, ErrAuth) {
		p.undeletable = err
		p.key = strings.TrimPrefix(p.prefix+"/"+fixedScratch, "/")
		clear(p.body)
	}
	return nil
}

// scratchExists reports whether an earlier probe left the scratch object, which this probe cannot
// replace.
func (p *probe) scratchExists(ctx context.Context) bool {
	if p.undeletable == nil {
		return false
	}
	page, err := p.s.List(ctx, p.key, "", ListOptions{})
	return err == nil && len(page.Objects) > 0 && page.Objects[0].Key == p.key
}

// readAny tests the read permission on a listed object, for a probe that could not upload its own
// object.
func (p *probe) readAny(ctx context.Context, page Page) {
	for _, o := range page.Objects {
		if o.Size == 0 {
			continue
		}
		if _, err := p.s.Read(ctx, o.Key, 0, 1); errors.Is(err, ErrAuth) {
			p.denied.add(PermissionGet, err)
		}
		return
	}
}
