package health

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/metrics/status"
)

// A mistyped prefix is not reported as another mount, and gets no advice to restore.
func TestWrongLocation(t *testing.T) {
	m := mount{Status: &status.Status{}}
	m.Owner, m.Disowned, m.OwnerWhy = false, true, fmt.Sprint("not the owner: ", backing.ErrLocation, ": it is at s3://logs/kafka")
	f := notOwner(m)
	text := f.problem + f.detail + f.fix
	if !strings.Contains(text, "s3://logs/kafka") || strings.Contains(text, "restore") || strings.Contains(text, "another mount") {
		t.Errorf("%+v", f)
	}
}
