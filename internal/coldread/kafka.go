package coldread

import (
	"archive/zip"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/linux"
)

// version says how a process reacts if a read of a TLS send returns no data.
type version uint8

const (
	unknownVersion version = iota // the process is hidden, or is not Kafka
	// before45 sends stale bytes after EAGAIN (KAFKA-21280), and survives an error.
	before45
	// since45 tries again after EAGAIN, and takes the log directory offline after an error (KAFKA-16304).
	since45
)

// These classes are in Kafka's jar kafka-clients. The second one was added after both changes of 4.5.
const (
	tlsClass       = "org/apache/kafka/common/network/SslTransportLayer.class"
	readErrorClass = "org/apache/kafka/common/network/FileReadException.class"
)

// These errors say why a broker's reads cannot be given a limit.
var (
	errOtherNamespace = errors.New("it runs outside the PID namespace of tierfs")
	errNoPtrace       = errors.New("tierfs may not read the system calls of its threads")
	errNoJar          = errors.New("it has no jar with Kafka's client classes open")
	errMixedJars      = errors.New("it has jars of different Kafka versions open")
)

// kafkas are the processes that may be Kafka, and what tierfs has found out about them.
type kafkas struct {
	inspect   func(pid uint32) (version, error)
	sawHidden atomic.Bool // a process in another PID namespace has used a segment like a broker

	mu        sync.Mutex // guards byProcess and the errors of its entries; a leaf lock
	byProcess map[process]*kafka
}

// kafka is the result of the inspection of one process.
type kafka struct {
	inspected func() (version, error)
	// serves is set once a thread with the name of one of Kafka's has needed the result.
	serves    atomic.Bool
	switchErr error // see Policy.SetSwitchError
}

// of returns the entry of a process.
func (k *kafkas) of(p process) *kafka {
	k.mu.Lock()
	defer k.mu.Unlock()

	if k.byProcess[p] == nil {
		k.byProcess[p] = &kafka{inspected: sync.OnceValues(func() (version, error) { return k.inspect(p.pid) })}
	}
	return k.byProcess[p]
}

// versionOf returns the version of a process. It inspects the process only once, unless that has failed
// for a reason that can pass, such as a lack of descriptors.
func (k *kafkas) versionOf(p process) (version, error) {
	v, err := k.of(p).inspected()
	isLasting := errors.Is(err, errNoPtrace) || errors.Is(err, errNoJar) || errors.Is(err, errMixedJars)
	if err != nil && !isLasting {
		k.forget(p)
	}
	return v, err
}

func (k *kafkas) forget(p process) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.byProcess, p)
}

// running returns the processes that have an entry and have not exited.
func (k *kafkas) running() []process {
	k.mu.Lock()
	all := slices.Collect(maps.Keys(k.byProcess))
	k.mu.Unlock()

	return slices.DeleteFunc(all, func(p process) bool {
		isGone := !p.alive()
		if isGone {
			k.forget(p)
		}
		return isGone
	})
}

// servingVersion returns the version of the process of a thread that serves clients.
func (p *Policy) servingVersion(tid uint32) version {
	process, found, _, _ := p.startups.lookUp(tid, time.Now())
	if !found {
		return unknownVersion
	}
	v, _ := p.kafkas.versionOf(process)
	p.kafkas.of(process).serves.Store(true)
	return v
}

// mayHalt reports whether a thread belongs to a Kafka that is not known to be older than 4.5.
func (p *Policy) mayHalt(tid uint32) bool {
	process, found, _, _ := p.startups.lookUp(tid, time.Now())
	if !found {
		return false
	}
	v, _ := p.kafkas.versionOf(process)
	return v == since45 || (v == unknownVersion && hasKafkasName(process))
}

// hasKafkasName reports whether a process is a JVM, or Kafka's native image.
func hasKafkasName(p process) bool {
	name := linux.ThreadName(p.pid)
	return name == "java" || name == "kafka.Kafka"
}

// isKafka reports whether the volume's broker is Kafka.
func (p *Policy) isKafka() bool {
	rules := p.opt.Rules()
	return rules != nil && rules.ReadsOneByOne()
}

// Kafkas returns the ids of the running processes that are known to be the volume's Kafka. Those must
// read evicted segments directly. The first call for a process reads its jars.
func (p *Policy) Kafkas() (pids []int) {
	if !p.isKafka() {
		return nil
	}
	for _, broker := range p.startups.processes() {
		p.kafkas.of(broker)
	}

	for _, process := range p.kafkas.running() {
		if v, _ := p.kafkas.versionOf(process); v != unknownVersion {
			pids = append(pids, int(process.pid))
		}
	}
	return pids
}

// SetSwitchError records the result of the last attempt to make one of [Policy.Kafkas] read directly.
func (p *Policy) SetSwitchError(pid int, err error) {
	k := &p.kafkas
	k.mu.Lock()
	defer k.mu.Unlock()

	for process, entry := range k.byProcess {
		if int(process.pid) == pid {
			entry.switchErr = err
		}
	}
}

// Uninspected returns why tierfs cannot inspect or switch the running Kafka, or nil. The reads of such a
// broker wait for the store without a limit.
func (p *Policy) Uninspected() error {
	k := &p.kafkas
	var hidden error
	if k.sawHidden.Load() {
		hidden = errOtherNamespace
	}

	for _, process := range k.running() {
		entry := k.of(process)
		v, err := k.versionOf(process)
		k.mu.Lock()
		err = cmp.Or(err, entry.switchErr)
		k.mu.Unlock()

		// Any program can open a segment for writing.
		isBroker := v != unknownVersion || entry.serves.Load() || hasKafkasName(process)
		switch {
		case isBroker && err != nil:
			return fmt.Errorf("process %d: %w", process.pid, err)
		case isBroker: // a volume has only one broker
			k.sawHidden.Store(false)
			hidden = nil
		}
	}
	return hidden
}

// inspectJars finds the version of a process from the classes in the jars that it has open.
func inspectJars(pid uint32) (version, error) {
	if callOf(pid).kind == hiddenCall {
		return unknownVersion, errNoPtrace
	}
	dir := fmt.Sprintf("/proc/%d/fd", pid)
	links, err := os.ReadDir(dir)
	if err != nil {
		return unknownVersion, err
	}

	found := unknownVersion
	for _, link := range links {
		v, err := versionOfJar(filepath.Join(dir, link.Name()))
		switch {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, zip.ErrFormat): // closed since, or no archive
		case err != nil:
			return unknownVersion, err
		case found == unknownVersion:
			found = v
		case v != unknownVersion && v != found:
			return unknownVersion, errMixedJars
		}
	}

	if found == unknownVersion {
		return unknownVersion, errNoJar
	}
	return found, nil
}

// versionOfJar returns the version of the Kafka classes that a descriptor's file has, if it is a jar.
func versionOfJar(link string) (version, error) {
	target, err := os.Readlink(link)
	if err != nil || !strings.HasSuffix(strings.TrimSuffix(target, " (deleted)"), ".jar") {
		return unknownVersion, err
	}
	if info, err := os.Stat(link); err != nil || !info.Mode().IsRegular() { // opening a pipe would block
		return unknownVersion, err
	}
	jar, err := zip.OpenReader(link)
	if err != nil {
		return unknownVersion, err
	}
	defer jar.Close()

	has := func(class string) bool {
		return slices.ContainsFunc(jar.File, func(f *zip.File) bool { return f.Name == class })
	}
	switch {
	case !has(tlsClass):
		return unknownVersion, nil
	case has(readErrorClass):
		return since45, nil
	}
	return before45, nil
}
