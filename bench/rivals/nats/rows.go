package main

import (
	"context"
	"encoding/binary"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

const (
	// Messages that a consumer asks for ahead, and that are in flight while a backlog is written.
	prefetch = 4096
	// With cumulative acknowledgements, one is sent for this many messages.
	ackEvery = 256
)

var body = make([]byte, bodyBytes)

// sendWaiting runs senders that each wait for an acknowledgement before they send again.
func sendWaiting(clients []jetstream.JetStream, senders int) *measurement {
	result := newMeasurement(*warmup, *duration)
	var group sync.WaitGroup
	for at := range senders {
		group.Go(func() {
			for result.isRunning() {
				start := time.Now()
				_, err := clients[at%len(clients)].Publish(context.Background(), subject, body)
				result.record(start, err)
			}
		})
	}
	group.Wait()
	return result
}

// sendInFlight keeps this many messages in flight, over all connections.
func sendInFlight(clients []jetstream.JetStream, inFlight int) *measurement {
	result := newMeasurement(*warmup, *duration)
	var group sync.WaitGroup
	for _, client := range clients {
		group.Go(func() { pipeline(client, max(1, inFlight/len(clients)), result.isRunning, result.record) })
	}
	group.Wait()
	return result
}

// pipeline sends while more() says so. A stream acknowledges in order, so it is enough to wait for the oldest message.
func pipeline(client jetstream.JetStream, inFlight int, more func() bool, done func(start time.Time, err error)) {
	type sent struct {
		start  time.Time
		future jetstream.PubAckFuture
	}
	places := make(chan struct{}, inFlight)
	pending := make(chan sent, inFlight)
	go func() {
		for more() {
			places <- struct{}{}
			start := time.Now()
			pending <- sent{start, must(client.PublishAsync(subject, body))}
		}
		close(pending)
	}()
	for oldest := range pending {
		select {
		case <-oldest.future.Ok():
			done(oldest.start, nil)
		case err := <-oldest.future.Err():
			done(oldest.start, err)
		}
		<-places
	}
}

// sendToHandler sends at a fixed rate while a consumer waits. Latency is the time from the call that sends to the handler.
func sendToHandler(sender, receiver jetstream.JetStream, perSecond int) *measurement {
	const pacedSends = 16384 // unconfirmed at most, as in `ledgermq bench e2e`
	config := jetstream.ConsumerConfig{Durable: subject, AckPolicy: jetstream.AckAllPolicy, MaxAckPending: 4 * prefetch}
	consumer := must(receiver.CreateConsumer(context.Background(), subject, config))
	result := newMeasurement(*warmup, *duration)
	began := time.Now()
	received := 0
	consuming := must(consumer.Consume(func(message jetstream.Msg) {
		result.record(began.Add(time.Duration(binary.LittleEndian.Uint64(message.Data()))), nil)
		if received++; received%ackEvery == 0 {
			check(message.Ack())
		}
	}, jetstream.PullMaxMessages(prefetch)))
	for sent := 0; result.isRunning(); sent++ {
		// A late sender catches up, so that a stall shows as latency and not as a lower rate.
		time.Sleep(time.Duration(sent)*time.Second/time.Duration(perSecond) - time.Since(began))
		for sender.PublishAsyncPending() >= pacedSends {
			time.Sleep(time.Millisecond)
		}
		stamped := make([]byte, bodyBytes)
		binary.LittleEndian.PutUint64(stamped, uint64(time.Since(began)))
		must(sender.PublishAsync(subject, stamped))
	}
	consuming.Stop()
	<-consuming.Closed()
	return result
}

// drain writes a backlog and measures how long a consumer takes for it. Latency is the time between two messages.
func drain(client jetstream.JetStream, messages int, acks jetstream.AckPolicy) *measurement {
	unsent := messages
	pipeline(client, prefetch, func() bool { unsent--; return unsent >= 0 }, func(_ time.Time, err error) { check(err) })

	ctx := context.Background()
	config := jetstream.ConsumerConfig{Durable: subject, AckPolicy: acks, MaxAckPending: 4 * prefetch}
	consumer := must(client.CreateConsumer(ctx, subject, config))
	result := newMeasurement(0, 24*time.Hour)
	arriving := must(consumer.Messages(jetstream.PullMaxMessages(prefetch)))
	defer arriving.Stop()
	for count := 1; count <= messages; count++ {
		start := time.Now()
		message := must(arriving.Next(jetstream.NextMaxWait(patience)))
		switch {
		case count == messages:
			result.record(start, message.DoubleAck(ctx))
		case acks == jetstream.AckExplicitPolicy || count%ackEvery == 0:
			result.record(start, message.Ack())
		default:
			result.record(start, nil)
		}
	}
	result.until = time.Now()
	return result
}
