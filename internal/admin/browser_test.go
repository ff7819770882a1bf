package admin

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// browser is a headless Chromium with one page, as wide as a phone. It is controlled with
// NUL-terminated JSON messages over two pipes.
type browser struct {
	t             *testing.T
	in            *os.File
	out           *bufio.Reader
	session       string
	last          int
	consoleErrors []string // console errors and content security policy violations
}

// startBrowser opens a page in the Chromium that `make setup` installs.
func startBrowser(t *testing.T, url string) *browser {
	t.Helper()
	var program string
	for _, name := range []string{"chromium-headless-shell", "chromium", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil && program == "" {
			program = path
		}
	}
	if program == "" {
		t.Fatal("there is no Chromium on this machine: run `make setup`")
	}
	args := []string{
		"--headless", "--remote-debugging-pipe", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--user-data-dir=" + t.TempDir(),
	}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox") // it does not start as root otherwise
	}
	toBrowser, in, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	out, fromBrowser, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, args...)
	cmd.ExtraFiles = []*os.File{toBrowser, fromBrowser} // descriptors 3 and 4
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	// With a pipe as stderr, Wait blocks until all processes that inherited it have exited, so none
	// still writes to the directory.
	cmd.Stderr = new(bytes.Buffer)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	toBrowser.Close()
	fromBrowser.Close()
	if err := out.SetReadDeadline(time.Now().Add(2 * wait.Timeout())); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
		in.Close()
		out.Close()
	})
	b := &browser{t: t, in: in, out: bufio.NewReader(out)}
	var target struct{ TargetID, SessionID string }
	b.call("Target.createTarget", map[string]any{"url": "about:blank"}, &target)
	b.call("Target.attachToTarget", map[string]any{"targetId": target.TargetID, "flatten": true}, &target)
	b.session = target.SessionID
	b.call("Runtime.enable", nil, nil)
	b.call("Log.enable", nil, nil)
	b.call("Emulation.setDeviceMetricsOverride", map[string]any{"width": 360, "height": 740, "deviceScaleFactor": 1, "mobile": true}, nil)
	b.call("Page.navigate", map[string]any{"url": url}, nil)
	return b
}

// call sends a request and decodes its result into result, unless that is nil.
func (b *browser) call(method string, params map[string]any, result any) {
	b.t.Helper()
	b.last++
	request, err := json.Marshal(map[string]any{"id": b.last, "method": method, "params": params, "sessionId": b.session})
	if err != nil {
		b.t.Fatal(err)
	}
	if b.session == "" {
		request = []byte(strings.Replace(string(request), `,"sessionId":""`, "", 1))
	}
	if _, err := b.in.Write(append(request, 0)); err != nil {
		b.t.Fatalf("%s: %v", method, err)
	}
	for {
		line, err := b.out.ReadBytes(0)
		if err != nil {
			b.t.Fatalf("%s: no response from the browser: %v", method, err)
		}
		var response struct {
			ID             int
			Method         string
			Params, Result json.RawMessage
			Error          any
		}
		if err := json.Unmarshal(line[:len(line)-1], &response); err != nil {
			b.t.Fatal(err)
		}
		switch {
		case response.Method == "Runtime.exceptionThrown", response.Method == "Log.entryAdded":
			b.consoleErrors = append(b.consoleErrors, string(response.Params))
		case response.ID != b.last:
		case response.Error != nil:
			b.t.Fatalf("%s: %v", method, response.Error)
		case result != nil:
			if err := json.Unmarshal(response.Result, result); err != nil {
				b.t.Fatal(err)
			}
			return
		default:
			return
		}
	}
}

// eval returns the value of a JavaScript expression as text.
func (b *browser) eval(expression string) string {
	b.t.Helper()
	var r struct {
		Result           struct{ Value any }
		ExceptionDetails any
	}
	b.call("Runtime.evaluate", map[string]any{"expression": expression, "returnByValue": true}, &r)
	if r.ExceptionDetails != nil {
		return "" // the page is not ready for the expression yet
	}
	return fmt.Sprint(r.Result.Value)
}

// await evaluates an expression until it is true.
func (b *browser) await(expression string) {
	b.t.Helper()
	err := wait.Until(b.t.Context(), func() (bool, error) { return b.eval(expression) == "true", nil })
	if err != nil {
		b.t.Fatalf("never true: %s: %v\n%q", expression, err, b.consoleErrors)
	}
}

func (b *browser) errors() []string { return b.consoleErrors }
