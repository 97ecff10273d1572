package main

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// ../jobs/measure.ts describes step and outcome.
type step struct {
	Kind, Queue   string
	Rate, Seconds float64
	Jobs, Senders int
}

type outcome struct {
	Jobs        int       `json:"jobs"`
	Seconds     float64   `json:"seconds"`
	LatenciesMs []float64 `json:"latenciesMs,omitempty"`
}

type job struct {
	AddedMs float64 `json:"addedMs"`
	Text    string  `json:"text"`
}

var jobText = strings.Repeat("a", 165)

// nowMs is the same in the process that adds and in the one that works.
func nowMs() float64 { return float64(time.Now().UnixMicro()) / 1000 }
func newJob() []byte { return must(json.Marshal(job{nowMs(), jobText})) }

// runApplication does what ../jobs/application.ts does.
func runApplication(url string) {
	var clients []jetstream.JetStream
	handled := make(chan float64, 1<<22)
	steps, outcomes := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for next := (step{}); steps.Decode(&next) == nil; next = (step{}) {
		for len(clients) < max(1, next.Senders) {
			clients = append(clients, connect(url))
		}
		began := time.Now()
		result := outcome{Jobs: next.Jobs}
		switch next.Kind {
		case "pace":
			result.Jobs = pace(clients[0], next)
		case "send":
			result.Jobs = sendEach(clients[:next.Senders], next)
		case "work":
			work(clients[0], next.Queue, func(received job) { handled <- nowMs() - received.AddedMs })
		case "collect":
			result.LatenciesMs = collect(handled, next.Jobs)
		case "drain":
			var left sync.WaitGroup
			left.Add(next.Jobs)
			stop := work(clients[0], next.Queue, func(job) { left.Done() })
			left.Wait()
			stop()
		}
		result.Seconds = time.Since(began).Seconds()
		check(outcomes.Encode(result))
	}
}

func work(client jetstream.JetStream, queue string, handler func(job)) (stop func()) {
	consumer := must(client.Consumer(context.Background(), queue, queue))
	consuming := must(consumer.Consume(func(message jetstream.Msg) {
		var received job
		check(json.Unmarshal(message.Data(), &received))
		handler(received)
		check(message.Ack())
	}, jetstream.PullMaxMessages(prefetch)))
	return func() {
		consuming.Stop()
		for must(consumer.Info(context.Background())).NumAckPending > 0 {
			time.Sleep(5 * time.Millisecond)
		}
	}
}

func pace(client jetstream.JetStream, paced step) (jobs int) {
	var unconfirmed []jetstream.PubAckFuture
	awaitAllBut := func(count int) {
		for ; len(unconfirmed) > count; unconfirmed = unconfirmed[1:] {
			select {
			case <-unconfirmed[0].Ok():
			case err := <-unconfirmed[0].Err():
				check(err)
			}
		}
	}
	for began, due := time.Now(), 0.0; time.Since(began).Seconds() < paced.Seconds; due += rand.ExpFloat64() / paced.Rate {
		time.Sleep(time.Duration(due*float64(time.Second)) - time.Since(began))
		awaitAllBut(int(paced.Rate / 2))
		unconfirmed = append(unconfirmed, must(client.PublishAsync(paced.Queue, newJob())))
		jobs++
	}
	awaitAllBut(0)
	return jobs
}

func sendEach(clients []jetstream.JetStream, limits step) (jobs int) {
	var begun atomic.Int64
	var senders sync.WaitGroup
	began := time.Now()
	for _, client := range clients {
		senders.Go(func() {
			for time.Since(began).Seconds() < limits.Seconds && begun.Add(1) <= int64(limits.Jobs) {
				must(client.Publish(context.Background(), limits.Queue, newJob()))
			}
		})
	}
	senders.Wait()
	return min(int(begun.Load()), limits.Jobs)
}

func collect(handled <-chan float64, jobs int) (latenciesMs []float64) {
	for late := time.After(patience); len(latenciesMs) < jobs; {
		select {
		case latencyMs := <-handled:
			latenciesMs = append(latenciesMs, latencyMs)
		case <-late:
			panic("a job has not reached the worker")
		}
	}
	return latenciesMs
}
