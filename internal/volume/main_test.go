package volume

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/tierfs/tierfs/internal/testutil/fakeroot"
)

func TestMain(m *testing.M) {
	fakeroot.Main()
	goleak.VerifyTestMain(m)
}
