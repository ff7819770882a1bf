package human

import (
	"errors"
	"strings"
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

func TestAdviceWriter(t *testing.T) {
	advice := Advice{Store: "fs:/s", BootstrapServers: "k:1", CommandConfig: "c", Dir: "/a b", Plan: "p"}
	for message, want := range map[string]string{
		"DIR: `a --from STORE DIR` or `b DIRECT`":                 "DIR: `a --from fs:/s '/a b'` or `b DIRECT`",
		"`a --plan FILE` after `keys new FILE`":                   "`a --plan p` after `keys new FILE`",
		"`a --bootstrap-server HOST:PORT`":                        "`a --bootstrap-server k:1 --command-config c`",
		"`kafka-leader-election.sh --bootstrap-server HOST:PORT`": "`kafka-leader-election.sh --bootstrap-server k:1 --admin.config c`",
	} {
		var out strings.Builder
		if n, err := advice.Writer(&out).Write([]byte(message)); n != len(message) || err != nil || out.String() != want {
			t.Errorf("got %q, %d and %v; want %q", &out, n, err, want)
		}
	}
}
