package health

import "fmt"

// fewHandlers finds a Kafka broker whose request handlers have all been waiting for evicted data.
func fewHandlers(m mount) finding {
	if m.BusyHandlers == 0 {
		return finding{}
	}
	return finding{
		problem: fmt.Sprintf("all %d request handlers of Kafka have repeatedly been waiting for evicted data, which delays producers", m.BusyHandlers),
		fix: fmt.Sprintf("double num.io.threads, which needs no restart: `kafka-configs.sh --bootstrap-server HOST:PORT --alter "+
			"--entity-type brokers --entity-default --add-config num.io.threads=%d`", 2*m.BusyHandlers),
	}
}

// brokerUninspected finds a Kafka whose threads tierfs cannot tell apart.
func brokerUninspected(m mount) finding {
	if m.Uninspected == "" {
		return finding{}
	}
	return finding{
		problem: "tierfs cannot inspect Kafka, so its reads of evicted data wait without a limit, and a slow store stalls its producers",
		fix:     "run tierfs in the broker's PID namespace with the capability SYS_PTRACE, and Kafka on a JVM with the jars of one version",
		detail:  m.Uninspected,
	}
}
