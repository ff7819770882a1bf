// Package storevalue attaches values to a store, as package context attaches values to a context.
// The keys and the compression settings travel with the store in this way, so the packages between
// the wiring and package remote need no options for them.
package storevalue

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/tierfs/tierfs/objstore"
)

// Wrapper is a store that passes requests on to another store. A decorator that is applied after
// [With] must implement it, or [Get] panics. Those of package objstore do not implement it.
type Wrapper interface{ Unwrap() objstore.Store }

type valueStore[T any] struct {
	objstore.Store
	value T
}

func (s *valueStore[T]) Unwrap() objstore.Store { return s.Store }

// With returns a store that passes all requests to s unchanged, and carries value.
func With[T any](s objstore.Store, value T) objstore.Store { return &valueStore[T]{s, value} }

// Get returns the value of type T that was attached last.
//
// Get panics if the value is behind a decorator that is no [Wrapper]. To report no value instead
// would turn that programming error into "encrypt nothing". A mount always attaches its keyring, so
// a test without encryption finds the error, too.
func Get[T any](s objstore.Store) (value T, ok bool) {
	for {
		if v, ok := s.(*valueStore[T]); ok {
			return v.value, true
		}
		w, ok := s.(Wrapper)
		if !ok {
			break
		}
		s = w.Unwrap()
	}

	if wraps(reflect.ValueOf(s), reflect.TypeFor[valueStore[T]]()) {
		panic(fmt.Sprintf("storevalue: %T hides the store's %v, and needs the method Unwrap", s, reflect.TypeFor[T]()))
	}
	return value, false
}

const module = "github.com/tierfs/tierfs/"

// wraps reports whether v has the type target, or leads to it through fields of type
// objstore.Store. It reads those fields without a lock, so a decorator whose store changes must be
// a [Wrapper], or be behind an atomic pointer.
func wraps(v reflect.Value, target reflect.Type) bool {
	v = reflect.Indirect(v)

	// The store of another module is never inspected. That module cannot call With.
	if v.Kind() != reflect.Struct || !strings.HasPrefix(v.Type().PkgPath(), module) {
		return false
	}
	if v.Type() == target {
		return true
	}

	for i := range v.NumField() {
		field := v.Field(i)
		if field.Type() == reflect.TypeFor[objstore.Store]() {
			field = field.Elem()
		} else if field.Kind() != reflect.Struct {
			continue
		}
		if wraps(field, target) {
			return true
		}
	}
	return false
}
