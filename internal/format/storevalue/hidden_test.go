package storevalue

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/sim"
)

type withoutUnwrap struct{ objstore.Store }

// A decorator without Unwrap causes a panic if, and only if, it hides the requested value.
func TestHiddenValue(t *testing.T) {
	for name, decorate := range map[string]func(objstore.Store) objstore.Store{
		"value":                func(s objstore.Store) objstore.Store { return withoutUnwrap{s} },
		"pointer":              func(s objstore.Store) objstore.Store { return &withoutUnwrap{s} },
		"between other values": func(s objstore.Store) objstore.Store { return With(withoutUnwrap{With(s, 1)}, 2) },
		"unexported fields": func(s objstore.Store) objstore.Store {
			return objstore.Decorate(s, objstore.Options{Breaker: new(objstore.Breaker)})
		},
	} {
		t.Run(name, func(t *testing.T) {
			bare := sim.New(sim.Options{})
			if got, ok := Get[string](decorate(bare)); ok {
				t.Errorf("got %q from a store without a value", got)
			}
			if got, _ := Get[string](With(decorate(bare), "key")); got != "key" {
				t.Errorf("got %q, want the value that was attached after the decorator", got)
			}

			hiding := decorate(With(bare, "key"))
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, "needs the method Unwrap") {
					t.Errorf("got the panic %s", got)
				}
			}()
			Get[string](hiding)
		})
	}
}
