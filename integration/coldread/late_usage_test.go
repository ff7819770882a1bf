//go:build nightly

package coldread

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// sockets returns the number of the broker's sockets. It includes connections whose client is gone.
func (s *lateSite) sockets() (n int) {
	s.T.Helper()
	dir := fixture.ProcOf(s.Broker.PID(), "fd")
	entries, err := os.ReadDir(dir)
	s.Must(err)
	for _, e := range entries {
		target, _ := os.Readlink(dir + "/" + e.Name()) // the descriptor may be closed by now
		if strings.HasPrefix(target, "socket:") {
			n++
		}
	}
	return n
}

// networkThread returns the directory in /proc of the listener's network thread. Only the JVM knows
// the thread's full name.
func (s *lateSite) networkThread() string {
	s.T.Helper()
	threads, err := exec.CommandContext(s.Ctx, "jcmd", fmt.Sprint(s.Broker.PID()), "Thread.print").Output()
	s.Must(err)
	name := "PLAINTEXT"
	if s.tls {
		name = "SSL"
	}
	found := regexp.MustCompile(`network-thread-\d+-(?:ListenerName\()?`+name+`.* nid=(\w+)`).FindAllSubmatch(threads, -1)
	if len(found) != 1 {
		s.T.Fatalf("the listener has %d network threads", len(found))
	}
	tid, err := strconv.ParseInt(string(found[0][1]), 0, 32)
	s.Must(err)
	return fixture.ProcOf(s.Broker.PID(), fmt.Sprint("task/", tid))
}

// daemonDirs returns the directories in /proc of the mount's processes.
func (s *lateSite) daemonDirs() (dirs []string) {
	for pid := range s.Daemon.Processes() {
		dirs = append(dirs, fixture.ProcOf(pid, ""))
	}
	return dirs
}

// meterCores returns a function that tells how many cores some processes or threads have used on
// average since now. dirs are their directories in /proc.
func (s *lateSite) meterCores(dirs ...string) func() float64 {
	s.T.Helper()
	began := time.Now()
	before := s.cpuTime(dirs)
	return func() float64 { return (s.cpuTime(dirs) - before).Seconds() / time.Since(began).Seconds() }
}

func (s *lateSite) cpuTime(dirs []string) (total time.Duration) {
	s.T.Helper()
	const tick = 10 * time.Millisecond
	for _, dir := range dirs {
		stat, err := os.ReadFile(dir + "/stat")
		s.Must(err)
		_, afterName, _ := strings.CutLast(string(stat), ")")
		for _, field := range strings.Fields(afterName)[11:13] { // utime and stime
			ticks, err := strconv.Atoi(field)
			s.Must(err)
			total += time.Duration(ticks) * tick
		}
	}
	return total
}
