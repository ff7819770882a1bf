package logging

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/internal/human"
)

func TestLogCompletesAdvice(t *testing.T) {
	var out strings.Builder
	var advice atomic.Pointer[human.Advice]
	log := NewWithAdvice(&out, nil, &advice)
	advice.Store(&human.Advice{Store: "fs:/s", Dir: "/d"})
	const message = "run `a --from STORE DIR`"
	log.Warn(message, "err", errors.New(message))
	if strings.Count(out.String(), "`a --from fs:/s /d`") != 2 {
		t.Errorf("got %s", &out)
	}
}
