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
