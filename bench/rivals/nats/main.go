// Measures one row on NATS JetStream, and prints the JSON line of `ledgermq bench`.
// The arguments are the addresses of the servers, whose names are 0, 1 and 2.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	subject = "bench"
	// How long the cluster may take to elect its leaders, and to answer a request.
	patience = 60 * time.Second
)

var bodyBytes = must(strconv.Atoi(os.Getenv("BODY_BYTES")))

var (
	peer        = flag.String("peer", "nats", "name in the output")
	row         = flag.String("row", "", "sync-N, async-N, e2e-N, size-N, consume, pop or jobs")
	warmup      = flag.Duration("warmup", 15*time.Second, "time to send before the measurement begins")
	duration    = flag.Duration("duration", 10*time.Second, "duration of the measurement of sends")
	backlog     = flag.Int("backlog", 500_000, "messages of the row consume")
	jobs        = flag.Int("jobs", 100_000, "messages of the row pop")
	connections = flag.Int("connections", 1, "connections that the sends are spread over")
	store       = flag.String("store", "", "directory of one server, for the row size-N")
)

func main() {
	log.SetFlags(0)
	flag.Parse()
	if *row == "jobs" {
		runApplication(flag.Arg(0))
		return
	}
	admin := connect(flag.Arg(0))
	stream := createStream(admin)
	// Like LedgerMQ's client, the load talks to the leader. Another server would add a hop.
	leader := flag.Arg(must(strconv.Atoi(stream.CachedInfo().Cluster.Leader)))
	clients := make([]jetstream.JetStream, *connections)
	for at := range clients {
		clients[at] = connect(leader)
	}

	var result *measurement
	mode := *row
	switch kind, count, _ := strings.Cut(*row, "-"); kind {
	case "sync":
		result = sendWaiting(clients, must(strconv.Atoi(count)))
	case "async":
		result = sendInFlight(clients, must(strconv.Atoi(count)))
	case "e2e":
		mode = "e2e-rate-" + count
		result = sendToHandler(clients[0], connect(leader), must(strconv.Atoi(count)))
	case "size":
		fmt.Println(diskUse(clients[0], must(strconv.Atoi(count))))
	case "consume":
		result = drain(clients[0], *backlog, jetstream.AckAllPolicy)
	case "pop":
		result = drain(clients[0], *jobs, jetstream.AckExplicitPolicy)
	default:
		log.Fatalf("-row %q: use sync-N, async-N, e2e-N, size-N, consume, pop or jobs", *row)
	}
	if result != nil {
		fmt.Println(result.line(*peer, mode))
	}

	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	check(admin.DeleteStream(ctx, subject))
}

func connect(url string) jetstream.JetStream {
	connection := must(nats.Connect(url))
	// The rows limit the messages in flight themselves.
	return must(jetstream.New(connection, jetstream.WithPublishAsyncMaxPending(1<<20), jetstream.WithPublishAsyncTimeout(patience),
		jetstream.WithDefaultTimeout(patience)))
}

// createStream retries, because a cluster without a leader refuses the request or does not answer.
func createStream(client jetstream.JetStream) jetstream.Stream {
	config := jetstream.StreamConfig{Name: subject, Subjects: []string{subject}, Storage: jetstream.FileStorage, Replicas: 3}
	for deadline := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		stream, err := client.CreateStream(ctx, config)
		cancel()
		if err == nil && stream.CachedInfo().Cluster.Leader != "" {
			return stream
		}
		if time.Now().After(deadline) {
			log.Fatalf("the stream has no leader after %v: %v", patience, err)
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
