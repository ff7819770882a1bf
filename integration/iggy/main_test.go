//go:build system

package iggy

import (
	"fmt"
	"os"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/binaries"
	"github.com/tierfs/tierfs/integration/internal/iggyserver"
)

// built has the tierfs under test, which the first test that mounts builds.
var built *binaries.Dir

func TestMain(m *testing.M) {
	iggyserver.Main()
	var err error
	built, err = binaries.Open()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	status := m.Run()
	_ = built.Close()
	os.Exit(status)
}
