package disaster

import (
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/fakeroot"
)

func TestMain(m *testing.M) {
	fakeroot.Main()
	m.Run()
}
