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

var (
	started = time.Now()
	jobText = strings.Repeat("a", 165)
)

func nowMs() float64 { return time.Since(started).Seconds() * 1000 }
func newJob() []byte { return must(json.Marshal(job{nowMs(), jobText})) }

// runApplication does what ../jobs/application.ts does.
func runApplication(url string) {
	live := connect(url)
	latenciesMs := make(chan float64, 1<<20)
	work(connect(url), "live", func(handled job) { latenciesMs <- nowMs() - handled.AddedMs })
	steps, outcomes := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for next := (step{}); steps.Decode(&next) == nil; {
		began := time.Now()
		result := outcome{Jobs: next.Jobs}
		switch next.Kind {
		case "pace":
			result.LatenciesMs = pace(live, next, latenciesMs)
			result.Jobs = len(result.LatenciesMs)
		case "fill":
			fill(url, next)
		case "drain":
			var left sync.WaitGroup
			left.Add(next.Jobs)
			stop := work(connect(url), next.Queue, func(job) { left.Done() })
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

func pace(client jetstream.JetStream, paced step, handled <-chan float64) (latenciesMs []float64) {
	added := 0
	awaitAllBut := func(jobs int) {
		for added-len(latenciesMs) > jobs {
			select {
			case latencyMs := <-handled:
				latenciesMs = append(latenciesMs, latencyMs)
			case <-time.After(patience):
				panic("a job has not reached the worker")
			}
		}
	}
	for began, due := time.Now(), 0.0; time.Since(began).Seconds() < paced.Seconds; due += rand.ExpFloat64() / paced.Rate {
		time.Sleep(time.Duration(due*float64(time.Second)) - time.Since(began))
		awaitAllBut(int(paced.Rate / 2))
		must(client.PublishAsync("live", newJob()))
		added++
	}
	awaitAllBut(0)
	return latenciesMs
}

func fill(url string, backlog step) {
	var added atomic.Int64
	var senders sync.WaitGroup
	for range backlog.Senders {
		senders.Go(func() {
			for client := connect(url); added.Add(1) <= int64(backlog.Jobs); {
				must(client.Publish(context.Background(), backlog.Queue, newJob()))
			}
		})
	}
	senders.Wait()
}
