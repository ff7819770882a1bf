package attach

import (
	"fmt"
	"testing"
)

func TestMistypedNames(t *testing.T) {
	for _, s := range []Selection{{Rename: map[string]string{"ordres": "copy"}}, {NamedIDs: []string{"order"}}} {
		checkLines(t, fmt.Sprint(s.checkNames([]string{"orders", "users"})), []string{`did you mean "orders"?`})
	}
}
