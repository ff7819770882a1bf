package kafkaserver

import (
	"fmt"
	"net"
)

// WithZooKeeper is like [Install.Previous], but a [Controller] is a ZooKeeper server, which its
// members use. Such a cluster chooses its own id, and has no broker that runs [Alone].
func (i Install) WithZooKeeper() (Install, error) {
	previous, err := i.Previous()
	previous.zooKeeper = true
	return previous, err
}

// program returns the main class of the process, and the text that it logs when it serves.
func (b *Broker) program() (main, started string) {
	switch {
	case !b.install.zooKeeper:
		return "kafka.Kafka", "Kafka Server started"
	case b.config.Role == Controller:
		return "org.apache.zookeeper.server.ZooKeeperServerMain", "Using checkIntervalMs"
	}
	return "kafka.Kafka", fmt.Sprintf("[KafkaServer id=%d] started", b.node())
}

// withZooKeeper converts the settings of a KRaft process.
func (b *Broker) withZooKeeper(p map[string]string) map[string]string {
	if b.config.Role == Controller {
		host, port, _ := net.SplitHostPort(b.controller) // NewBroker has joined them
		return map[string]string{
			"dataDir": b.config.DataDir, "clientPortAddress": host, "clientPort": port,
			"admin.enableServer": "false", "preAllocSize": "1024",
		}
	}
	for _, key := range []string{"process.roles", "controller.quorum.voters", "controller.listener.names", "metadata.log.dir"} {
		delete(p, key)
	}
	p["zookeeper.connect"] = b.config.Controller.controller
	return p
}
