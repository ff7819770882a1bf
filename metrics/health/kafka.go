package health

import (
	"cmp"
	"regexp"
	"slices"
	"time"
)

// kafkaGrace is how long the connection to Kafka may fail without being a problem. It covers the
// restart of a broker.
const kafkaGrace = 5 * time.Minute

const connectionFix = "check kafka.bootstrap_servers and the credentials in kafka.command_config"

// stateOverdue finds a backup that has not reached Kafka for longer than the announced loss, although the broker runs.
func stateOverdue(m mount) finding {
	k := m.Kafka
	if k == nil || m.Backup == nil || m.Backup.State != "on" || (k.Cause != "connection" && k.Cause != "settings") {
		return finding{}
	}
	if !m.lasts(slices.MaxFunc([]time.Time{k.Captured, m.WithoutBroker, m.Started}, time.Time.Compare), announcedLoss(m.Backup)) {
		return finding{}
	}
	return finding{
		problem: "tierfs has not read the cluster state from Kafka at " + k.BootstrapServers + " for longer than the announced loss, " +
			"so a recovery may bring back old settings, group offsets and ACLs",
		fix: connectionFix, detail: k.Error, since: k.Since,
	}
}

// kafkaConnection finds the other cases of a cluster state that is not read completely, or not saved.
func kafkaConnection(m mount) finding {
	k := m.Kafka
	if k == nil || stateOverdue(m).problem != "" {
		return finding{}
	}
	f := finding{detail: k.Error, since: k.Since}
	switch interval := time.Duration(k.IntervalSeconds * float64(time.Second)); {
	case k.Cause == "settings":
		f.problem = "the settings of the connection to Kafka are wrong, so tierfs cannot read the cluster state"
		f.fix = "correct the file of kafka.command_config, which tierfs reads again by itself; after a change of the [kafka] settings, run " +
			m.command("reload --restart")
	case k.Cause == "" && m.lasts(cmp.Or(k.Captured, m.Started), 2*interval+kafkaGrace):
		f.problem = "the cluster state from Kafka is out of date"
		f.since = k.Captured
		f.fix = "check whether the brokers at " + k.BootstrapServers + " respond slowly"
	case !m.lasts(k.Since, kafkaGrace):
	case k.Cause == "connection":
		f.problem = "tierfs cannot read the cluster state from Kafka at " + k.BootstrapServers + ", so it misses changes of topics, group offsets and ACLs"
		f.fix = "start the broker, or " + connectionFix
	case k.Cause == "incomplete":
		f.problem = "tierfs cannot read a part of the cluster state from Kafka, and keeps the previous values of that part"
		f.fix = "grant the ACLs in docs/backup.md#connect-to-a-secured-cluster, or start the broker that is down"
	case k.Cause == "store":
		f.problem = "tierfs cannot save the cluster state in the store"
		f.fix = "fix the error in the details; tierfs retries in every backup.interval"
	}
	return f
}

// clusterIDShared finds another running cluster that the store cannot tell from this one by its id.
func clusterIDShared(m mount) finding {
	if m.Kafka == nil || m.Kafka.OtherCluster == "" {
		return finding{}
	}
	return finding{
		problem: "another cluster (" + m.Kafka.OtherCluster + ") has the same cluster id and store.prefix, so a recovery must choose between the two",
		fix:     "recreate one of the clusters with a new id and prefix, and remove its old volumes (docs/reference/problems.md#cluster-id-shared)",
	}
}

// pointGrace is how long a recovery point may be delayed without being a problem. It exceeds the
// default of transaction.max.timeout.ms.
const pointGrace = 20 * time.Minute

// openTransaction finds the topic in [status.KafkaConnection.PointDelay].
var openTransaction = regexp.MustCompile(`transaction .* of ([\w.-]+)-\d+ is open`)

// pointDelayed finds recovery points that wait for a transaction, or that lack a partition.
func pointDelayed(m mount) finding {
	k := m.Kafka
	if k == nil || !m.lasts(k.PointDelayed, pointGrace+time.Duration(k.IntervalSeconds*float64(time.Second))) {
		return finding{}
	}
	fix := "start the broker of the partition in the details, or end its transaction"
	if open := openTransaction.FindStringSubmatch(k.PointDelay); open != nil {
		fix = "end the transaction, which `kafka-transactions.sh --bootstrap-server HOST:PORT find-hanging --topic " +
			open[1] + "` finds if its producer is gone"
	}
	return finding{
		problem: "the recovery points are delayed, so after an attach the consumer groups would repeat everything since the delay began",
		fix:     fix,
		detail:  k.PointDelay,
		since:   k.PointDelayed,
	}
}

// brokerStartGrace is how long a new mount may be without its broker, which has to start second.
const brokerStartGrace = time.Minute

// brokerDown finds a mount that no broker uses. The mount cannot tell whether the broker has stopped,
// or has taken this directory offline and serves its others.
func brokerDown(m mount) finding {
	if !m.BrokerStopped || m.Disk.Failure != "" || !m.lasts(m.Started, brokerStartGrace) {
		return finding{}
	}
	return finding{
		problem: "no broker has the log directory open",
		fix:     "unless you have stopped the broker, read its log and start it; restart a broker that has taken this directory offline",
	}
}
