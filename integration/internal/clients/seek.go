package clients

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

// SeekOptions name two positions in partition 0 of a topic.
type SeekOptions struct {
	Install   kafkaserver.Install
	Library   Library
	Bootstrap string
	Topic     string
	Offset    int64
	Time      time.Time
}

// Seek lists the topics, reads one record at each position, and tries to produce a record. Its
// programs have the arguments LIBRARY BOOTSTRAP TOPIC OFFSET MILLISECONDS. It returns their output:
//
//	TOPIC...       in alphabetical order
//	OFFSET SIZE    of the value at the offset
//	OFFSET SIZE    of the value at the time
//	TEXT           the producer's error, if it got one
func Seek(ctx context.Context, o SeekOptions) (string, error) {
	switch o.Library {
	case FranzGo:
		return seekWithFranzGo(ctx, o)
	case Sarama:
		return seekWithSarama(ctx, o)
	case KafkaGo:
		return seekWithKafkaGo(ctx, o)
	case Kcat:
		return seekWithKcat(ctx, o)
	}

	cmd, err := command(o.Install, o.Library, "Seek")
	if err != nil {
		return "", err
	}
	cmd.Args = append(cmd.Args, o.Bootstrap, o.Topic, fmt.Sprint(o.Offset), fmt.Sprint(o.Time.UnixMilli()))
	return output(ctx, cmd)
}

// output runs a command, and returns its standard output. An error includes its standard error.
func output(ctx context.Context, cmd *exec.Cmd) (string, error) {
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	process, err := child.Start(cmd)
	if err != nil {
		return "", err
	}

	select {
	case <-process.Done():
		err = process.Err()
	case <-ctx.Done():
		err = errors.Join(ctx.Err(), process.Kill())
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", cmd.Path, err, &stdout, &stderr)
	}
	return stdout.String(), nil
}

func seekWithFranzGo(ctx context.Context, o SeekOptions) (string, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(o.Bootstrap))
	if err != nil {
		return "", err
	}
	defer client.Close()

	topics, err := kadm.NewClient(client).ListTopics(ctx)
	if err != nil {
		return "", err
	}
	text := strings.Join(topics.Names(), " ") + "\n"

	for _, position := range []kgo.Offset{kgo.NewOffset().At(o.Offset), kgo.NewOffset().AfterMilli(o.Time.UnixMilli())} {
		consumer, err := kgo.NewClient(kgo.SeedBrokers(o.Bootstrap), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{o.Topic: {0: position}}))
		if err != nil {
			return "", err
		}
		fetches := consumer.PollRecords(ctx, 1)
		consumer.Close()
		if err := fetches.Err(); err != nil {
			return "", err
		}
		for _, r := range fetches.Records() {
			text += fmt.Sprintln(r.Offset, len(r.Value))
		}
	}

	if err := client.ProduceSync(ctx, &kgo.Record{Topic: o.Topic}).FirstErr(); err != nil {
		text += err.Error()
	}
	return text, nil
}

func seekWithKcat(ctx context.Context, o SeekOptions) (string, error) {
	kcat := func(args ...string) (string, error) {
		cmd := exec.Command("kcat", append([]string{"-b", o.Bootstrap}, args...)...)
		cmd.Stdin = strings.NewReader("value\n") // for the producer
		return output(ctx, cmd)
	}

	listing, err := kcat("-L", "-J")
	if err != nil {
		return "", err
	}
	var metadata struct{ Topics []struct{ Topic string } }
	if err := json.Unmarshal([]byte(listing), &metadata); err != nil {
		return "", fmt.Errorf("the output of kcat -L: %w", err)
	}

	var names []string
	for _, t := range metadata.Topics {
		names = append(names, t.Topic)
	}
	slices.Sort(names)
	text := strings.Join(names, " ") + "\n"

	for _, position := range []string{fmt.Sprint(o.Offset), fmt.Sprint("s@", o.Time.UnixMilli())} {
		line, err := kcat("-C", "-t", o.Topic, "-p", "0", "-o", position, "-c", "1", "-f", `%o %S\n`)
		if err != nil {
			return "", err
		}
		text += line
	}

	if _, err := kcat("-P", "-t", o.Topic); err != nil {
		text += err.Error()
	}
	return text, nil
}
