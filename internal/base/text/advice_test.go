package text

import (
	"errors"
	"testing"
)

func TestAdvice(t *testing.T) {
	cause := errors.New("give --from STORE, or run `a --from STORE --bootstrap-server HOST:PORT`")
	for advice, want := range map[Advice]string{
		{}: cause.Error(),
		{Store: "fs:/a b", StoreFlags: " --config c", BootstrapServers: "k:1"}: "give --from STORE, or run `a --from 'fs:/a b' --config c --bootstrap-server k:1`",
	} {
		if got := advice.CompleteError(cause); got.Error() != want || !errors.Is(got, cause) {
			t.Errorf("%+v: %v", advice, got)
		}
	}
}
