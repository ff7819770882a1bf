package supervisor

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestStandbyAbortsHungSuccessor checks that a standby ends a mount whose new supervisor has taken the
// descriptors, but gets no daemon ready.
func TestStandbyAbortsHungSuccessor(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	aborted := make(chan struct{})
	s := &Standby{
		Address: fmt.Sprint("@tierfs-test-", os.Getpid()), Timeout: 2 * time.Second, Log: slog.New(slog.DiscardHandler),
		Abort: func() error { close(aborted); return nil },
	}
	check(s.Listen())
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- s.Run(ctx) }()
	defer func() { cancel(); check(<-ended) }()

	k := &Keeper{kept: map[string]int{}}
	k.UseStandby(s.Address)
	check(k.Put("dropped", 0))
	check(k.Ready())
	check(k.Put("later", 0))
	check(k.Drop("dropped"))
	if files := TakeFromStandby(s.Address); files != nil {
		t.Fatalf("a second supervisor got %v", files)
	}
	check(k.Close())

	var files map[string]*os.File
	wait.Eventually(t, "the standby hands the descriptors over", func() bool { // a forked child may have the socket
		files = TakeFromStandby(s.Address)
		return files != nil
	})
	for _, f := range files {
		defer f.Close()
	}
	if len(files) != 2 || files["later"] == nil || files[nameStandby] == nil {
		t.Errorf("the successor got %v", files)
	}

	select {
	case <-aborted:
	case <-time.After(wait.Timeout()):
		t.Error("the mount was not aborted")
	}
}
