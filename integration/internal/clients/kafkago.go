package clients

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	kafkago "github.com/segmentio/kafka-go"
)

func consumeWithKafkaGo(ctx context.Context, o Options, topic string, t *tally) error {
	reader := kafkago.NewReader(kafkago.ReaderConfig{
		Brokers: []string{o.Bootstrap}, GroupID: o.Group + "-" + topic, Topic: topic, CommitInterval: time.Second,
	})
	for {
		switch m, err := reader.ReadMessage(ctx); {
		case ctx.Err() != nil:
			return reader.Close()
		case err != nil:
			t.add(fmt.Sprintf("error %s %v", topic, err))
		default:
			t.add(fmt.Sprintf("record %s %d %d %x", m.Topic, m.Partition, m.Offset, sha256.Sum256(m.Value)))
		}
	}
}

func seekWithKafkaGo(ctx context.Context, o SeekOptions) (string, error) {
	transport := &kafkago.Transport{}
	defer transport.CloseIdleConnections()
	client := &kafkago.Client{Addr: kafkago.TCP(o.Bootstrap), Transport: transport}
	metadata, err := client.Metadata(ctx, &kafkago.MetadataRequest{})
	if err != nil {
		return "", err
	}

	var names []string
	for _, t := range metadata.Topics {
		names = append(names, t.Name)
	}
	slices.Sort(names)
	text := strings.Join(names, " ") + "\n"

	reader := kafkago.NewReader(kafkago.ReaderConfig{Brokers: []string{o.Bootstrap}, Topic: o.Topic})
	defer reader.Close()
	toOffset := func() error { return reader.SetOffset(o.Offset) }
	toTime := func() error { return reader.SetOffsetAt(ctx, o.Time) }
	for _, seek := range []func() error{toOffset, toTime} {
		if err := seek(); err != nil {
			return "", err
		}
		m, err := reader.ReadMessage(ctx)
		if err != nil {
			return "", err
		}
		text += fmt.Sprintln(m.Offset, len(m.Value))
	}

	writer := &kafkago.Writer{Addr: client.Addr, Transport: transport, Topic: o.Topic, RequiredAcks: kafkago.RequireAll}
	defer writer.Close()
	if err := writer.WriteMessages(ctx, kafkago.Message{}); err != nil {
		text += err.Error()
	}
	return text, nil
}
