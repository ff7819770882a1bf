// Package kafkaserver runs an unmodified Apache Kafka for the tests, the demo and the benchmarks. A
// cluster is either a single KRaft process that is both broker and controller, or several brokers
// with a separate controller. The package also provides a client that produces records with known
// contents and verifies every byte that it reads back.
//
// `make setup` puts the jars, the compiled client (driver/*.java) and a class data archive under
// build/kafka. All servers listen on loopback only.
package kafkaserver

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/testutil/testserver"
)

// LibsVariable names the environment variable that selects the directory of the brokers' jars. A
// relative path begins at the module's root. Clients and tools keep the jars of `make setup`.
const LibsVariable = "TIERFS_TEST_KAFKA_LIBS"

// Install says where Kafka's jars and the client are.
type Install struct {
	classpath string
	archive   string // class data archive for short-lived JVMs; empty if there is none
	log4j     string
	noDriver  bool   // the class path is that of another Kafka, for which the driver is not compiled
	brokers   string // the brokers' class path, if it differs; see LibsVariable
	zooKeeper bool   // see WithZooKeeper
}

// Locate finds the installation below the module that the current directory belongs to.
func Locate() (Install, error) {
	root, err := testserver.ModuleRoot()
	if err != nil {
		return Install{}, err
	}
	built := filepath.Join(root, "build/kafka")
	// An archive is valid only for exactly the same class path.
	if real, err := filepath.EvalSymlinks(built); err == nil {
		built = real
	}
	jars, err := filepath.Glob(filepath.Join(built, "libs", "*.jar")) // sorted, as scripts/kafka-archive.sh has them
	if err != nil {
		return Install{}, err
	}
	driver := filepath.Join(built, "driver.jar")
	archive := filepath.Join(built, "classes.jsa")
	if _, err := os.Stat(driver); err != nil || len(jars) == 0 {
		return Install{}, fmt.Errorf("no driver.jar, or no jars, in %s: run `make setup`", built)
	}
	if _, err := os.Stat(archive); err != nil {
		archive = ""
	}
	brokers, err := selectedBrokers(root)
	if err != nil {
		return Install{}, err
	}
	return Install{
		classpath: strings.Join(append([]string{driver}, jars...), ":"),
		archive:   archive,
		log4j:     filepath.Join(root, "integration/internal/kafkaserver/log4j2.xml"),
		brokers:   brokers,
	}, nil
}

// selectedBrokers returns the class path that [LibsVariable] selects, or "" if it is not set.
func selectedBrokers(root string) (string, error) {
	dir := os.Getenv(LibsVariable)
	if dir == "" {
		return "", nil
	}
	if !filepath.IsAbs(dir) {
		dir = filepath.Join(root, dir)
	}
	jars, err := filepath.Glob(filepath.Join(dir, "*.jar"))
	if err != nil || len(jars) == 0 {
		return "", errors.Join(err, fmt.Errorf("no jars in %s, which %s names", dir, LibsVariable))
	}
	return strings.Join(jars, ":"), nil
}

// forBrokers returns the installation from which brokers run.
func (i Install) forBrokers() Install {
	if i.brokers == "" {
		return i
	}
	return Install{classpath: i.brokers, log4j: i.log4j, noDriver: true}
}

// BrokersHave reports whether the brokers' kafka-clients jar has a class, such as
// "org.apache.kafka.common.Uuid".
func (i Install) BrokersHave(class string) (bool, error) {
	entry := strings.ReplaceAll(class, ".", "/") + ".class"
	for path := range strings.SplitSeq(i.forBrokers().classpath, ":") {
		if !strings.HasPrefix(filepath.Base(path), "kafka-clients-") {
			continue
		}
		jar, err := zip.OpenReader(path)
		if err != nil {
			return false, err
		}
		found := slices.ContainsFunc(jar.File, func(f *zip.File) bool { return f.Name == entry })
		return found, jar.Close()
	}
	return false, errors.New("the brokers have no kafka-clients jar")
}

// Previous returns the installation of Kafka 3.9, which `make test-all` sets up. It can run brokers and
// tools, but no [Driver].
func (i Install) Previous() (Install, error) {
	root, err := testserver.ModuleRoot()
	if err != nil {
		return Install{}, err
	}
	dir := filepath.Join(root, "build/kafka-3.9")
	jars, err := filepath.Glob(filepath.Join(dir, "*.jar"))
	if err != nil || len(jars) == 0 {
		return Install{}, errors.Join(err, fmt.Errorf("no jars in %s: run `make build/kafka-3.9.stamp`", dir))
	}
	return Install{classpath: strings.Join(jars, ":"), log4j: i.log4j, noDriver: true}, nil
}

// java builds the command line of a JVM with Kafka on its class path.
func (i Install) java(logLevel string, flags []string, main string, args ...string) *exec.Cmd {
	line := append([]string{}, flags...)
	line = append(line, "-cp", i.classpath, "-Dlog4j2.configurationFile="+i.log4j, "-Dlog.level="+logLevel, main)
	return exec.Command("java", append(line, args...)...)
}

// Tool runs one of Kafka's command-line tools, given by its main class, and returns its output.
func (i Install) Tool(ctx context.Context, main string, args ...string) (string, error) {
	line := i.java("WARN", i.quick("256m"), main, args...).Args
	out, err := exec.CommandContext(ctx, line[0], line[1:]...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w\n%s", main, strings.Join(args, " "), err, out)
	}
	return string(out), nil
}

// Script returns a shell script that runs one of Kafka's tools, like those in Kafka's bin directory.
func (i Install) Script(main string) []byte {
	script := []byte("#!/bin/sh\nexec")
	for _, word := range i.java("WARN", i.quick("256m"), main).Args {
		script = fmt.Append(script, " ", human.ShellQuote(word))
	}
	return append(script, " \"$@\"\n"...)
}

// Program returns the command of a main class in the directory classes, which uses Kafka's client.
func (i Install) Program(classes, main string) *exec.Cmd {
	i.classpath += ":" + classes // the archive remains valid for a longer class path
	return i.java("WARN", i.quick("1g"), main)
}

// Compile compiles a Java source file that uses Kafka's classes into the directory classes. A warning
// is an error.
func (i Install) Compile(ctx context.Context, classes, file string) error {
	out, err := exec.CommandContext(ctx, "javac", "-Xlint:all", "-Werror", "-proc:none", "-cp", i.classpath, "-d", classes, file).CombinedOutput()
	if err != nil {
		return fmt.Errorf("javac %s: %w\n%s", file, err, out)
	}
	return nil
}

// MeasuredTool returns the command of one of Kafka's tools, with the JVM flags of its shell script.
func (i Install) MeasuredTool(ctx context.Context, main string, args ...string) *exec.Cmd {
	line := i.java("WARN", []string{"-Xmx512M", "-XX:+UseG1GC"}, main, args...).Args
	return exec.CommandContext(ctx, line[0], line[1:]...)
}

// quick returns JVM flags for processes that run for seconds to minutes on few cores: no
// second-tier compiler, the smallest garbage collector, and classes from the archive. After a JVM
// upgrade, the JVM silently ignores the outdated archive.
func (i Install) quick(heap string) []string {
	flags := []string{
		"-Xms64m", "-Xmx" + heap, "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto", "-Xlog:cds=off", "-Xlog:cds+dynamic=off",
		"-XX:MetaspaceSize=128m", // avoids collections caused only by class loading
		"-Dlog4j2.disable.jmx=true",
	}
	if i.archive != "" {
		flags = append(flags, "-XX:SharedArchiveFile="+i.archive)
	}
	return flags
}

// steady returns the JVM flags for measurements, which match a production setup.
func steady(heap string) []string { return []string{"-Xms" + heap, "-Xmx" + heap} }
