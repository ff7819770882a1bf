//go:build system

package attach

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// A shell passes each name to the tool as one unchanged argument, or runs nothing.
func TestCommandsKeepNames(t *testing.T) {
	for name, runs := range map[string]bool{"*": true, "a b": true, `it's "$(echo x)" \; #`: true, "é`echo x`": true, " a": false, "a'\necho x": false} {
		line := aclCommand(attachplan.Target{BootstrapServers: "host:9092", CommandConfig: "my file"}, attachplan.ACL(deny("GROUP", "PREFIXED", name)))
		command := strings.Replace(strings.TrimPrefix(line, "ACL: "), "kafka-acls.sh", `printf "%s|"`, 1)
		want := ""
		if runs {
			want = "--bootstrap-server|host:9092|--command-config|my file|--add|--deny-principal|User:a|--deny-host|*|--operation|READ|" +
				"--resource-pattern-type|prefixed|--group|" + name + "|"
		}
		if got := string(must(exec.Command("sh", "-c", command).Output())); got != want || strings.Contains(line, "\n") {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}
