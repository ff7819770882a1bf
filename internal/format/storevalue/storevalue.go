// Package storevalue attaches values to a store, as package context attaches values to a context.
// The keys and the compression settings travel with the store in this way, so the packages between
// the wiring and package remote need no options for them.
package storevalue

import "github.com/tierfs/tierfs/objstore"

// Wrapper is a store that passes requests on to another store. A decorator that is applied after
// [With] must implement it, or it hides the values. Those of package objstore do not.
type Wrapper interface{ Unwrap() objstore.Store }

type valueStore[T any] struct {
	objstore.Store
	value T
}

func (s *valueStore[T]) Unwrap() objstore.Store { return s.Store }

// With returns a store that passes all requests to s unchanged, and carries value.
func With[T any](s objstore.Store, value T) objstore.Store { return &valueStore[T]{s, value} }

// Get returns the value of type T that was attached last.
func Get[T any](s objstore.Store) (value T, ok bool) {
	for {
		if v, ok := s.(*valueStore[T]); ok {
			return v.value, true
		}
		w, ok := s.(Wrapper)
		if !ok {
			return value, false
		}
		s = w.Unwrap()
	}
}
