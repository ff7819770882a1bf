package manifest

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/layout"
)

// An [UnknownScanner] finds the files in a broker's data directory for which tierfs has no rule of
// its own. The volume's manifest has a copy of the small ones and the names of the others, so that a
// restore does not silently drop a file that a later version of the broker needs.

// UnknownRoot takes the place of a partition's path for the files outside all partitions.
const UnknownRoot = "."

// A location is an entry of the data directory.
type location struct {
	partition string // the path of the partition that contains the entry, or Root
	name      string // the path from there; "." for the partition's directory
}

func (l location) path() string { return path.Join(l.partition, l.name) }

// child returns the location of an entry of the directory l.
func (l location) child(broker *layout.Broker, name string, isDir bool) location {
	l.name = path.Join(l.name, name)
	if l.partition == UnknownRoot && isDir {
		if _, why := broker.Classify(l.name); why != layout.NotPartition {
			return location{l.name, "."}
		}
	}
	return l
}

// isTransient reports whether a name is that of a lock, or of a file that is being replaced.
func isTransient(name string) bool {
	return slices.Contains([]string{".tmp", ".lock", ".pid", ".staging", ".deleted", ".cleaned", ".swap"},
		path.Ext(name))
}

// isSegmentFile reports whether a name is that of a segment or one of its known sidecar files.
func isSegmentFile(broker *layout.Broker, name string) bool {
	suffix := path.Ext(name)
	return backing.HasBaseOffset(name) && (suffix == ".log" || slices.Contains(broker.SidecarSuffixes(), suffix))
}

// isKnown reports whether a restore either recreates an entry by other means, or must not recreate it.
func (l location) isKnown(broker *layout.Broker, isDir bool) bool {
	switch {
	case backing.Hidden(path.Base(l.name)), isTransient(l.name), l.name == "lost+found", l.name == backing.ReplacedDir:
		return true
	case l.partition != UnknownRoot && isSegmentFile(broker, l.name):
		return true
	case broker.Kind() == layout.Iggy:
		return l.isKnownToIggy(isDir)
	case l.partition == UnknownRoot:
		// bootstrap.checkpoint belongs to the metadata log, and can contain SCRAM credentials.
		unwanted := []string{".kafka_cleanshutdown", "bootstrap.checkpoint", "remote-log-index-cache"}
		return slices.Contains(unwanted, l.name) || slices.Contains(broker.RootFiles(), l.name)
	}
	unwanted := l.partition == "__cluster_metadata-0" || strings.HasSuffix(l.partition, "-delete")
	return unwanted || slices.Contains(broker.PartitionFiles(0), l.name)
}

func (l location) isKnownToIggy(isDir bool) bool {
	if l.partition != UnknownRoot {
		isOffsetDir := slices.Contains(iggy.OffsetDirs(), l.name)
		return isOffsetDir || iggy.IsPartitionFile(l.name) || iggy.IsConsensusState(l.name)
	}
	isMetadata := !isDir && iggy.IsMetadataFile(l.name)
	return isMetadata || slices.Contains([]string{"runtime", "logs", iggy.InitializationDir}, l.name)
}

// mayBePrivate reports whether an entry is more likely the operator's than the broker's. The data
// directory is often the home of the broker's account, and Kafka needs no unknown file in its root.
func (l location) mayBePrivate(broker *layout.Broker) bool {
	if l.partition != UnknownRoot {
		return false
	}
	suffixes := []string{".pem", ".key", ".crt", ".p12", ".pfx", ".jks", ".keytab", ".toml", ".conf", ".env", ".sh"}
	hidden := strings.HasPrefix(path.Base(l.name), ".")
	return broker.Kind() == layout.Kafka || hidden || slices.Contains(suffixes, strings.ToLower(path.Ext(l.name)))
}

// aboveIggyPartitions matches the directories between the root and Iggy's partitions.
var aboveIggyPartitions = regexp.MustCompile(`^(streams|(streams/)?[0-9]+(/topics(/[0-9]+(/partitions)?)?)?)$`)

// isStructure reports whether a directory is a partition, or leads to one.
func (l location) isStructure() bool {
	return l.name == "." || (l.partition == UnknownRoot && aboveIggyPartitions.MatchString(l.name))
}

// ValidUnknown reports whether a scan could have copied a file. A restore writes no other file.
func ValidUnknown(broker *layout.Broker, partition, name string) bool {
	l := location{partition, "."}
	elements := strings.Split(name, "/")
	for i, element := range elements {
		isDir := i < len(elements)-1
		l = l.child(broker, element, isDir)
		excluded := l.isKnown(broker, isDir) || l.mayBePrivate(broker) || isSegmentFile(broker, element)
		if excluded || l.partition != partition {
			return false
		}
	}
	return fs.ValidPath(name) && name != "."
}
